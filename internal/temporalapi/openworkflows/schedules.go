package openworkflows

import (
	"cmp"
	"context"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	schedulepb "go.temporal.io/api/schedule/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/temporalapi/payloads"
	"github.com/compozy/temporal-redis/internal/temporalapi/refsearch"
	"github.com/compozy/temporal-redis/internal/temporalapi/routing"
	"github.com/compozy/temporal-redis/internal/uses"
)

// describeEvery paces the descriptions of schedules. With a short TTL they are faster, so that a sweep ends in time.
const describeEvery = 100 * time.Millisecond

// KeepSchedule extends what a new or changed schedule refers to, so that it lasts until the next sweep.
func (k *Keeper) KeepSchedule(namespace string, schedule *schedulepb.Schedule) {
	for _, u := range k.usesOf(namespace, schedule) {
		k.Received(uses.Run{}, u)
	}
}

// sweepSchedules extends what the arguments of all schedules refer to. A schedule needs no record, because Temporal has
// its arguments.
func (k *Keeper) sweepSchedules(ctx context.Context, t turn) (failure error) {
	err := eachPage(ctx, t.newPacer(), func(token []byte) ([]byte, error) {
		page, err := ask(ctx, t.temporal.ListSchedules, &workflowservice.ListSchedulesRequest{
			Namespace: t.namespace, MaximumPageSize: pageSize, NextPageToken: token,
		})
		for _, entry := range page.GetSchedules() {
			failure = cmp.Or(failure, k.sweepSchedule(ctx, t, entry.GetScheduleId()))
			if !backoff.Sleep(ctx, min(describeEvery, t.interval/1000)) {
				return nil, ctx.Err()
			}
		}
		return page.GetNextPageToken(), err
	})
	return cmp.Or(err, failure)
}

func (k *Keeper) sweepSchedule(ctx context.Context, t turn, id string) error {
	request := &workflowservice.DescribeScheduleRequest{Namespace: t.namespace, ScheduleId: id}
	described, err := ask(routing.WithName(ctx, id), t.temporal.DescribeSchedule, request)
	if isDeleted := codeOf(err) == codes.NotFound; isDeleted {
		return nil
	}
	return cmp.Or(err, k.extend(ctx, k.usesOf(t.namespace, described.GetSchedule())))
}

// usesOf returns the configs and large payloads that the arguments of a schedule refer to.
func (k *Keeper) usesOf(namespace string, schedule *schedulepb.Schedule) (found []uses.Use) {
	action, decoder := schedule.GetAction().GetStartWorkflow(), k.options.Clients.converterOf(namespace)
	if action == nil || decoder == nil {
		return nil
	}
	decoder = converter.WithDataConverterSerializationContext(decoder,
		converter.WorkflowSerializationContext{Namespace: namespace, WorkflowID: action.GetWorkflowId()})
	for _, payload := range action.GetInput().GetPayloads() {
		if key := payloads.KeyOf(payload); key != "" {
			found = append(found, uses.Key(key, k.options.PayloadTTL))
			continue
		}
		for _, ref := range refsearch.In(decode(decoder, payload)) {
			found = append(found, uses.Config(ref.ID, string(ref.Digest)))
		}
	}
	return found
}

// decode decodes an argument whose type is unknown, as far as possible.
func decode(decoder converter.DataConverter, payload *commonpb.Payload) (value any) {
	defer func() { _ = recover() }() // the schedule may belong to another program, whose payloads the converter does not expect
	if decoder.FromPayload(payload, &value) == nil {
		return value
	}
	var raw converter.RawValue // a protobuf message needs its type, but its JSON can be searched
	if decoder.FromPayload(payload, &raw) == nil {
		return raw
	}
	return payload
}
