package payloads

import (
	"context"
	"regexp"
	"strconv"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/proxy"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// maxTaskBytes is Temporal's default limit both for a request and for the events that result from it.
	// Temporal normally terminates a workflow whose task exceeds it. Older servers, such as 1.29, keep retrying the task.
	maxTaskBytes = 4 << 20
	// eventOverheadBytes is a generous estimate of how much larger an event is than its command.
	eventOverheadBytes = 256
)

// checkSizeOfEvents rejects a request that is just below Temporal's size limit because of the payloads that the driver
// has left in it. Temporal would accept that request, and then terminate the workflow because the resulting events
// exceed the limit. The error imitates gRPC's error for a request that is too large.
func checkSizeOfEvents(ctx context.Context, request *workflowservice.RespondWorkflowTaskCompletedRequest, kept keptPayloads, minBytes int) error {
	if kept.bytes == 0 {
		return nil
	}
	size, limit := proto.Size(request), maxTaskBytes-eventOverheadBytes*len(request.GetCommands())
	if size <= limit || size > maxTaskBytes || sizeWithReferences(ctx, request, kept, minBytes) > limit {
		return nil
	}
	return status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)", size, limit)
}

// referenceBytes is a little more than the size of a reference to a payload in Redis.
const referenceBytes = 600

// sizeWithReferences returns how large a request would be if Redis had stored all of its payloads of at least minBytes.
func sizeWithReferences(ctx context.Context, request proto.Message, kept keptPayloads, minBytes int) int {
	saved := 0
	count := func(_ *proxy.VisitPayloadsContext, all []*commonpb.Payload) ([]*commonpb.Payload, error) {
		for _, payload := range all {
			if size := proto.Size(payload); size >= minBytes {
				saved += size - referenceBytes
			}
		}
		return all, nil
	}
	_ = proxy.VisitPayloads(ctx, request, proxy.VisitPayloadsOptions{Visitor: count, SkipSearchAttributes: true}) // count never fails

	// Subtract at most the bytes that the driver has left in the request. Other payloads may be large only because a
	// codec on the connection has enlarged them, and the driver never gets those.
	return proto.Size(request) - min(saved, kept.bytes)
}

// limitInError matches both of gRPC's forms, "larger than max (5000000 vs. 4194304)" and "larger than max 4194304".
var limitInError = regexp.MustCompile(`larger than max (?:\(\d+ vs\. )?(\d+)`)

// exceededLimit returns the maximum size of a request, if err reports that a request was too large.
func exceededLimit(err error) (bytes int, isTooLarge bool) {
	if err == nil {
		return 0, false
	}
	match := limitInError.FindStringSubmatch(err.Error())
	if match == nil {
		return 0, false
	}
	bytes, err = strconv.Atoi(match[1])
	return bytes, err == nil
}
