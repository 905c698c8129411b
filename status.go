package temporalredis

import (
	"context"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// Event is a status event of a workflow or one of its tasks. Its main fields are WorkflowID, TaskID,
// Status, Reason, Attempt and Time, and Data for progress. [notifier.Event] describes all fields.
type Event = notifier.Event

// Done is a value for [Progress] that the terminal and the web UI can show: Done of Total units of
// work, and an optional Message.
type Done = activities.Done

// WithTask names the activities that a workflow schedules with the returned context, in status
// events. Without it, a task has the name of its activity type.
func WithTask(ctx workflow.Context, name string) workflow.Context {
	return interceptors.WithTask(ctx, name)
}

// Progress publishes data, such as a [Done], as JSON in a progress event of the running activity.
// Of several calls within 100 ms, the first is published immediately, and the last when that time is
// over. Progress does not wait for Redis, and does not fail in an outage. In a standalone
// activity it publishes nothing.
func Progress(ctx context.Context, data any) error {
	return activities.Progress(ctx, data)
}

// NewStatusSource returns a source that queries Temporal for what no worker publishes, such as the
// end of a terminated workflow. The plugin's subscriber has one by default. With Options.WorkflowID, or
// without a client that has the plugin, pass one to a subscription or to the handler of package notifier/web.
//
// temporalID is the inverse of Options.WorkflowID, or nil if that is not set.
func NewStatusSource(c client.Client, temporalID func(workflowID string) string) *worker.StatusSource {
	return worker.NewStatusSource(c, temporalID)
}
