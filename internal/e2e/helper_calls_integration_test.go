//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
)

// calls are activities that a workflow runs in parallel.
type calls struct {
	N       int // 0 means one
	Options workflow.ActivityOptions
	Policy  interceptors.Policy
	Config  redisstate.Ref
	Lock    string // "": none
}

// callActivities is the workflow of tests that examine only activities.
func callActivities(ctx workflow.Context, c calls) error {
	ctx = workflow.WithActivityOptions(ctx, c.Options)
	ctx = interceptors.WithPolicy(ctx, c.Policy)
	if c.Config != (redisstate.Ref{}) {
		ctx = interceptors.WithConfig(ctx, c.Config)
	}
	if c.Lock != "" {
		ctx = interceptors.WithLock(ctx, c.Lock)
	}
	var all []workflow.Future
	for range max(c.N, 1) {
		all = append(all, workflow.ExecuteActivity(ctx, "act"))
	}
	for _, one := range all {
		if err := one.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// serve starts a worker for callActivities, whose activity is act.
func (s *setup) serve(t *testing.T, o sdkworker.Options, act func(context.Context) error) sdkworker.Worker {
	t.Helper()
	return s.startWorker(t, o, func(r sdkworker.Registry) {
		if !o.DisableWorkflowWorker {
			r.RegisterWorkflow(callActivities)
		}
		register(r, "act", act)
	})
}

// serveWorkflows starts a worker for callActivities that runs workflow tasks only.
func (s *setup) serveWorkflows(t *testing.T) {
	t.Helper()
	s.startWorker(t, sdkworker.Options{LocalActivityWorkerOnly: true}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(callActivities)
	})
}

// compozyOptions are Compozy's activity options. Without the plugin, a short outage of Redis
// fails a workflow that has them.
var compozyOptions = workflow.ActivityOptions{
	StartToCloseTimeout:    5 * time.Minute,
	ScheduleToStartTimeout: time.Minute,
	ScheduleToCloseTimeout: 6 * time.Minute,
	RetryPolicy: &temporal.RetryPolicy{
		InitialInterval: time.Second, BackoffCoefficient: 2, MaximumInterval: time.Minute, MaximumAttempts: 3,
	},
}

// attempts are options for an activity with n attempts and short delays between them.
func attempts(n int32) workflow.ActivityOptions {
	return workflow.ActivityOptions{
		StartToCloseTimeout: 30 * time.Second,
		RetryPolicy:         &temporal.RetryPolicy{InitialInterval: 10 * time.Millisecond, BackoffCoefficient: 1, MaximumAttempts: n},
	}
}

// unlimited is the number of attempts that means no limit.
const unlimited = 0

// withSpare is the number of attempts in tests whose subject is not attempts. A server that stalls on a busy machine
// can lose a task as it hands it out, and the activity then times out without having run.
const withSpare = 2

// needsRedis is the policy of an activity that waits for Redis, although it has no config and no lock.
var needsRedis = interceptors.Policy{Pause: interceptors.On}

// succeed is the code of an activity that does nothing.
func succeed(context.Context) error { return nil }

// failing is the code of an activity that always fails. It counts its runs.
type failing struct{ runs atomic.Int32 }

func (f *failing) act(context.Context) error {
	f.runs.Add(1)
	return errors.New("always fails")
}

// wantRuns waits until the workflow fails, and checks how often the activity's code ran.
func (f *failing) wantRuns(ctx context.Context, t *testing.T, run client.WorkflowRun, want int32) {
	t.Helper()
	err := run.Get(ctx, nil)
	if got := f.runs.Load(); err == nil || got != want {
		t.Errorf("got %d runs and the error %v; want %d runs and an error", got, err, want)
	}
}

// observer is an interceptor outside the plugin's. It calls begins before each attempt, and ends,
// unless that is nil, after it.
type observer struct {
	interceptor.WorkerInterceptorBase
	begins func(args []any)
	ends   func(err error)
}

func observedBy(o *observer) sdkworker.Options {
	return sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{o}}
}

func (w *observer) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &observedActivity{interceptor.ActivityInboundInterceptorBase{Next: next}, w}
}

type observedActivity struct {
	interceptor.ActivityInboundInterceptorBase
	observer *observer
}

func (a *observedActivity) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	a.observer.begins(in.Args)
	result, err := a.Next.ExecuteActivity(ctx, in)
	if a.observer.ends != nil {
		a.observer.ends(err)
	}
	return result, err
}

// counts counts events by name.
type counts struct {
	mu sync.Mutex
	n  map[string]int
}

func (c *counts) add(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == nil {
		c.n = make(map[string]int)
	}
	c.n[what]++
}

func (c *counts) of(what string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n[what]
}

func (c *counts) all() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprint(c.n)
}
