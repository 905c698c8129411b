package activitytask

import (
	"context"
	"log/slog"
	"sync"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
)

// clocks has the Clock of each task that came through a Connection and is not reported yet, by its token.
// It is one for the process, because clients with different plugins can share a connection.
var clocks sync.Map

func clockOf(token []byte) *Clock {
	found, _ := clocks.Load(string(token))
	c, _ := found.(*Clock)
	return c
}

// Connection sees the activity tasks and the reports on a client's connection to Temporal. It must leave
// alone the tasks of workers whose interceptors do not call Begin: their code would have no deadline.
type Connection struct {
	// Worker returns the worker with this instance key if it calls Begin, else nil.
	Worker func(key string) *Worker
	// ServesTask reports whether the worker that has scheduled a task with this header calls Begin. The server
	// may hand it the task at once (an eager activity), in the reply to a request that does not name the worker.
	ServesTask func(*commonpb.Header) bool
	// Logger receives errors that cannot be returned.
	Logger *slog.Logger
}

// Intercept is a grpc.UnaryClientInterceptor.
func (n Connection) Intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	send := func(ctx context.Context) error { return invoke(ctx, method, request, reply, conn, opts...) }
	switch request := request.(type) {
	case *workflowservice.RespondActivityTaskCompletedRequest:
		return report(ctx, request.GetTaskToken(), send)
	case *workflowservice.RespondActivityTaskCanceledRequest:
		return report(ctx, request.GetTaskToken(), send)
	case *workflowservice.RespondActivityTaskFailedRequest:
		giveBackUnread(ctx, request)
		return report(ctx, request.GetTaskToken(), send)
	case *workflowservice.RecordActivityTaskHeartbeatRequest:
		noteDetails(request)
	}
	if err := send(ctx); err != nil {
		return err
	}
	switch reply := reply.(type) {
	case *workflowservice.PollActivityTaskQueueResponse:
		poll, _ := request.(*workflowservice.PollActivityTaskQueueRequest)
		if worker := n.Worker(poll.GetWorkerInstanceKey()); worker != nil {
			n.arrive(reply, conn, worker.Slot(poll.GetTaskQueue().GetName()))
		}
	case *workflowservice.RespondWorkflowTaskCompletedResponse:
		for _, eager := range reply.GetActivityTasks() {
			if n.ServesTask(eager.GetHeader()) {
				n.arrive(eager, conn, Slot{})
			}
		}
	}
	return nil
}

// shift is how far the SDK's deadline is moved: further than any wait.
const shift = 10 * 365 * 24 * time.Hour

// arrive starts the clock of a task, and moves the SDK's deadline.
func (n Connection) arrive(t *workflowservice.PollActivityTaskQueueResponse, conn grpc.ClientConnInterface, slot Slot) {
	standalone := t.GetWorkflowExecution().GetWorkflowId() == ""
	if standalone || clockOf(t.GetTaskToken()) != nil { // an empty reply, too; or the connection has two of these
		return
	}
	now := time.Now()
	queued := max(t.GetStartedTime().AsTime().Sub(t.GetScheduledTime().AsTime()), 0) // both by the server's clock
	// The SDK reads the server's time by this machine's clock. If that is behind, the clock would ask too late.
	scheduled := now.Add(-max(queued, now.Sub(t.GetScheduledTime().AsTime())))
	o := options{t.GetStartToCloseTimeout().AsDuration(), t.GetScheduleToCloseTimeout().AsDuration(), t.GetRetryPolicy().GetMaximumAttempts()}
	c := newClock(
		task{
			token: string(t.GetTaskToken()), attempt: t.GetAttempt(), options: o, started: now, scheduled: scheduled,
			heartbeat: t.GetHeartbeatTimeout().AsDuration(), logger: n.Logger,
		},
		&server{workflowservice.NewWorkflowServiceClient(conn), t.GetWorkflowNamespace(), t.GetWorkflowExecution(), t.GetActivityId()},
		true,
	)
	clocks.Store(c.task.token, c)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.details, c.slot = t.GetHeartbeatDetails(), slot
	c.enter(arriving)
	t.StartToCloseTimeout, t.ScheduleToCloseTimeout = durationpb.New(shift), nil
}

// report sends the result of an attempt, unless its time is over. The SDK drops such a result, too, so
// that the server's time-out counts.
func report(ctx context.Context, token []byte, send func(context.Context) error) error {
	c := clockOf(token)
	if c == nil {
		return send(ctx)
	}
	defer c.resumeActivity()
	c.forget()
	c.mu.Lock()
	late, paused := c.expired, c.unpause != nil
	c.mu.Unlock()
	switch {
	case late:
		return nil
	case paused: // the SDK would repeat a report that fails only after the pause has ended
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		return repeat(ctx, func() error { return send(ctx) })
	}
	return send(ctx)
}

// forget ends the clock, after the request that it may be making.
func (c *Clock) forget() {
	c.updating.Lock()
	defer c.updating.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.enter(reported)
	c.timer.Stop()
	clocks.CompareAndDelete(c.task.token, c)
}

// forgetSoon is for a clock whose time is over. The SDK does not report every task.
func (c *Clock) forgetSoon() {
	c.timer.Stop()
	c.timer = time.AfterFunc(time.Hour, func() {
		c.mu.Lock()
		runs := c.phase == running
		c.mu.Unlock()
		if !runs {
			c.forget()
		}
	})
}
