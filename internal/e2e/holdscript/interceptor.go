package holdscript

import (
	"errors"
	"time"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
)

// Habit selects what a simulated user interceptor does with each activity of a script.
type Habit string

// The zero Habit does nothing.
const (
	Locks      Habit = "locks"      // adds the script's lock and a limit to the activity
	Waits      Habit = "waits"      // sets WaitForCancellation
	Hides      Habit = "hides"      // turns status events off
	Wraps      Habit = "wraps"      // wraps the future
	Translates Habit = "translates" // wraps it, and replaces its error
	Defers     Habit = "defers"     // schedules the activity in a coroutine, after a timer
)

// Habits lists every Habit, including the zero value.
var Habits = []Habit{"", Locks, Waits, Hides, Wraps, Translates, Defers}

// Interceptors apply a script's Habit. Give them to each worker or replayer that runs a script with a Habit.
var Interceptors = []interceptor.WorkerInterceptor{new(habits)}

type habits struct {
	interceptor.WorkerInterceptorBase
}

func (*habits) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &inbound{interceptor.WorkflowInboundInterceptorBase{Next: next}}
}

type inbound struct {
	interceptor.WorkflowInboundInterceptorBase
}

func (i *inbound) Init(next interceptor.WorkflowOutboundInterceptor) error {
	return i.Next.Init(&outbound{interceptor.WorkflowOutboundInterceptorBase{Next: next}})
}

type outbound struct {
	interceptor.WorkflowOutboundInterceptorBase
}

type scriptKey struct{}

func (o *outbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	s, _ := ctx.Value(scriptKey{}).(Script)
	switch s.Habit {
	case Locks:
		ctx = interceptors.WithLimit(interceptors.WithLock(ctx, s.Lock), s.Lock, 100)
	case Waits:
		ctx = workflow.WithWaitForCancellation(ctx, activityType == "Work")
	case Hides:
		ctx = interceptors.WithPolicy(ctx, interceptors.Policy{Status: interceptors.Off})
	case Wraps:
		return struct{ workflow.Future }{o.Next.ExecuteActivity(ctx, activityType, args...)}
	case Translates:
		return translating{o.Next.ExecuteActivity(ctx, activityType, args...)}
	case Defers:
		future, result := workflow.NewFuture(ctx)
		workflow.Go(ctx, func(ctx workflow.Context) {
			if activityType == "Work" {
				_ = workflow.Sleep(ctx, time.Millisecond)
			}
			result.Chain(o.Next.ExecuteActivity(ctx, activityType, args...))
		})
		return future
	}
	return o.Next.ExecuteActivity(ctx, activityType, args...)
}

type translating struct{ workflow.Future }

func (f translating) Get(ctx workflow.Context, value any) error {
	if f.Future.Get(ctx, value) != nil {
		return errors.New("the step did not succeed")
	}
	return nil
}
