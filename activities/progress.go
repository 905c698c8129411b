package activities

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel/propagation"
	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/notifier"
)

// Done is the progress of an activity, to pass to Progress. `temporal-redis watch` and the web UI show it.
type Done struct {
	// Done is the number of finished units of work, out of Total. Total is 0 if unknown.
	Done  int64 `json:"done"`
	Total int64 `json:"total,omitempty"`
	// Message is a human-readable line of text.
	Message string `json:"message,omitempty"`
}

// Progress publishes data, for example a [Done], as JSON in a progress event of the running
// activity. Of several calls within 100 ms, the first is published immediately, and the last when that time is
// over. It does not wait for Redis and does not fail during an outage. In a standalone activity it
// publishes nothing, because events belong to a workflow.
//
// Errors: [ErrNoPlugin], [notifier.ErrInvalidEvent] (for example if data is too large), and the errors of
// encoding/json.
func Progress(ctx context.Context, data any) error {
	publisher, ok := notifier.FromContext(ctx)
	if !ok || !activity.IsActivity(ctx) {
		return misuse("progress", ErrNoPlugin)
	}
	body, err := json.Marshal(data)
	if err != nil {
		return fmt.Errorf("activities: progress: encode data: %w", err)
	}
	call, hasCall := notifier.CallFromContext(ctx)
	if hasCall && keys.Check("workflow_id", call.WorkflowID) != nil {
		return nil //nolint:nilerr // without a valid workflow id the activity's statuses are dropped too
	}
	info := activity.GetInfo(ctx)
	var try int32
	if info.Attempt != call.Attempt { // some attempts were requeued
		try = info.Attempt
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	err = publisher.Publish(notifier.Event{
		Kind:         notifier.KindProgress,
		WorkflowID:   call.WorkflowID,
		RunID:        info.WorkflowExecution.RunID,
		TaskID:       call.TaskID,
		Call:         call.Call,
		Try:          try,
		ActivityID:   info.ActivityID,
		ActivityType: info.ActivityType.Name,
		Attempt:      cmp.Or(call.Attempt, info.Attempt),
		Status:       notifier.StatusRunning,
		Traceparent:  carrier["traceparent"],
		Data:         body,
	})
	if errors.Is(err, notifier.ErrClosed) { // the activity has outlived its plugin
		return nil
	}
	return err
}
