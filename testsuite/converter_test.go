package testsuite_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/testsuite"
)

// boundCodec decodes only the payloads that it has encoded for the same activity type.
type boundCodec struct{ activityType string }

func (boundCodec) WithSerializationContext(c converter.SerializationContext) converter.PayloadCodec {
	ofActivity, _ := c.(converter.ActivitySerializationContext)
	return boundCodec{ofActivity.ActivityType}
}

func (c boundCodec) Encode(payloads []*commonpb.Payload) ([]*commonpb.Payload, error) {
	for _, p := range payloads {
		p.Metadata["activity"] = []byte(c.activityType)
	}
	return payloads, nil
}

func (c boundCodec) Decode(payloads []*commonpb.Payload) ([]*commonpb.Payload, error) {
	for _, p := range payloads {
		if owner := string(p.Metadata["activity"]); owner != c.activityType {
			return nil, fmt.Errorf("a payload of the activity %q is decoded for %q", owner, c.activityType)
		}
	}
	return payloads, nil
}

func quote(context.Context) (int, error) { return 42, nil }

// quoteAfterHold schedules a locked activity, which is requeued until a hold on the same lock ends.
func quoteAfterHold(ctx workflow.Context) (price int, err error) {
	locked := interceptors.WithLock(workflow.WithStartToCloseTimeout(ctx, time.Minute), "prices")
	var future workflow.Future
	err = interceptors.RunLocked(ctx, "prices", func(ctx workflow.Context) error {
		future = workflow.ExecuteActivity(locked, quote)
		return workflow.Sleep(ctx, 2*time.Second)
	})
	if err != nil {
		return 0, err
	}
	workflow.NewSelector(ctx).AddFuture(future, func(f workflow.Future) { err = f.Get(ctx, &price) }).Select(ctx)
	return price, err
}

func TestResults_are_decoded_with_the_serialization_context_of_their_activity(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.SetTestTimeout(time.Minute).SetDataConverter(converter.NewCodecDataConverter(converter.GetDefaultDataConverter(), boundCodec{}))
	env.RegisterActivity(quote)
	env.ExecuteWorkflow(quoteAfterHold)
	var price int
	testinfra.Must(t, env.GetWorkflowResult(&price))
	if price != 42 {
		t.Errorf("got %d; want 42", price)
	}
}
