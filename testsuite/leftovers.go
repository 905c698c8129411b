package testsuite

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"
)

// cancelLeftovers returns options with which activities are canceled if they still run this long after the end of the
// test. An activity can outlive its workflow, and closing the plugin would then fail. Activities are not canceled
// immediately, because the SDK leaks goroutines for a canceled activity that has attempts left.
//
// Call it after startPlugin, so that its cleanup runs first.
func cancelLeftovers(t testing.TB, o sdkworker.Options, after time.Duration) sdkworker.Options {
	t.Helper()
	running := new(runningActivities)
	o.Interceptors = append(slices.Clone(o.Interceptors), running)
	background, cancel := context.WithCancel(o.BackgroundActivityContext)
	o.BackgroundActivityContext = background
	t.Cleanup(func() {
		if !running.awaitNone(after) {
			cancel()
			running.awaitNone(closeTimeout) // the plugin's Close reports the activities that ignore the cancellation
		}
	})
	return o
}

// runningActivities is an interceptor that counts the attempts in flight.
type runningActivities struct {
	interceptor.WorkerInterceptorBase
	count atomic.Int64
}

func (r *runningActivities) InterceptActivity(
	_ context.Context, next interceptor.ActivityInboundInterceptor,
) interceptor.ActivityInboundInterceptor {
	return &countedAttempt{interceptor.ActivityInboundInterceptorBase{Next: next}, r}
}

// awaitNone reports whether all attempts return within the timeout.
func (r *runningActivities) awaitNone(timeout time.Duration) bool {
	for began := time.Now(); r.count.Load() > 0 && time.Since(began) < timeout; {
		<-time.After(5 * time.Millisecond)
	}
	return r.count.Load() == 0
}

type countedAttempt struct {
	interceptor.ActivityInboundInterceptorBase
	running *runningActivities
}

func (a *countedAttempt) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	a.running.count.Add(1)
	defer a.running.count.Add(-1)
	return a.Next.ExecuteActivity(ctx, in)
}
