package sdkside

import (
	"context"
	"errors"
	"testing"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
)

func TestWatchStart_tells_apart_several_starts_with_one_context(t *testing.T) {
	t.Parallel()
	duplicate := serviceerror.NewWorkflowExecutionAlreadyStarted("Workflow execution already finished successfully.", "request", "closed")
	for _, responses := range [][]error{{nil, duplicate}, {duplicate, nil}} {
		ctx, isClosed := WatchStart(t.Context())
		for _, response := range responses {
			respond := func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error { return response }
			if err := NoteClosedRun(ctx, "", nil, new(workflowservice.StartWorkflowExecutionResponse), nil, respond); !errors.Is(err, response) {
				t.Fatalf("got %v; want %v", err, response)
			}
		}
		if isClosed("new") || !isClosed("closed") {
			t.Errorf("after %v, the new run is closed: %t, and the closed run: %t; want false and true", responses, isClosed("new"), isClosed("closed"))
		}
	}
}
