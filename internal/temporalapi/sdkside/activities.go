package sdkside

import (
	"context"
	"errors"
	"sync"

	"go.temporal.io/sdk/interceptor"
)

// AfterInterceptors calls then exactly once, with the error that the SDK gets for the activity's attempt after the
// program's interceptors. If the chain lacks First, that is err, immediately.
func AfterInterceptors(ctx context.Context, err error, then func(reported error)) {
	end, hasFirst := ctx.Value(activityEndKey{}).(*activityEnd)
	if !hasFirst {
		then(err)
		return
	}
	end.mu.Lock()
	hasReturned, reported := end.hasReturned, end.reported
	if !hasReturned {
		end.waiting = append(end.waiting, then)
	}
	end.mu.Unlock()
	if hasReturned { // an interceptor has not waited for the rest of the chain
		then(reported)
	}
}

// BeginAttempt notes that the plugin's interceptor is called. If an interceptor of the program calls it a second time,
// the function of the first call of AfterInterceptors is called now, so that events stay in order.
func BeginAttempt(ctx context.Context) {
	if end, hasFirst := ctx.Value(activityEndKey{}).(*activityEnd); hasFirst {
		end.notify(errRepeated)
	}
}

// These stand for an error that never reaches history.
var (
	errPanicked = errors.New("an interceptor has panicked")
	errRepeated = errors.New("an interceptor has run the activity again")
)

type activityEndKey struct{}

// activityEnd is the position of First in the chain of an activity.
type activityEnd struct {
	interceptor.ActivityInboundInterceptorBase

	mu          sync.Mutex
	waiting     []func(reported error)
	hasReturned bool
	reported    error
}

func (*first) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	end := new(activityEnd)
	end.Next = next
	return end
}

func (e *activityEnd) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (_ any, err error) {
	if ctx.Value(activityEndKey{}) != nil {
		return e.Next.ExecuteActivity(ctx, in)
	}
	err = errPanicked // a return overwrites it
	defer func() {
		e.mu.Lock()
		e.hasReturned, e.reported = true, err
		e.mu.Unlock()
		e.notify(err)
	}()
	return e.Next.ExecuteActivity(context.WithValue(ctx, activityEndKey{}, e), in)
}

func (e *activityEnd) notify(reported error) {
	e.mu.Lock()
	waiting := e.waiting
	e.waiting = nil
	e.mu.Unlock()
	for _, then := range waiting {
		then(reported)
	}
}
