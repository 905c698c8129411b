package interceptors_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// withKeys returns an environment whose key function "keys" returns these names.
func withKeys(t *testing.T, names ...string) *testsuite.WorkflowEnvironment {
	t.Helper()
	keys := map[string]func(activity.Info) ([]string, error){"keys": func(activity.Info) ([]string, error) { return names, nil }}
	return testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{LockKeys: keys}})
}

func TestSecondPolicyKeepsTheLockUnlessItTurnsItOff(t *testing.T) {
	t.Parallel()
	for second, want := range map[interceptors.Policy][]string{
		{Pause: interceptors.On}: {"acme"},
		{}:                       {"acme"},
		{Lock: interceptors.Off}: nil,
	} {
		env := withKeys(t, "acme")
		var got []string
		list := func(context.Context) error {
			for _, held := range heldIn(t, env) {
				got = append(got, held.Resource)
			}
			return nil
		}
		err := runSteps(env, list, func(ctx workflow.Context) error {
			ctx = interceptors.WithPolicy(ctx, interceptors.Policy{Lock: interceptors.On, LockKey: "keys"})
			return act(interceptors.WithPolicy(ctx, second))
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%+v: got the locks %q and %v; want %q", second, got, err, want)
		}
	}
}

func TestActivityThatIsNamedLikeASessionGetsItsLock(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(activities.Fence, activity.RegisterOptions{Name: "internalSessionCleanup"})
	cleanUp := func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(ctx, "internalSessionCleanup").Get(ctx, nil)
	}
	err := runSteps(env, doNothing, func(ctx workflow.Context) error {
		critical := interceptors.WithPolicy(ctx, interceptors.Critical)
		return errors.Join(cleanUp(interceptors.WithLock(ctx, "acme")), cleanUp(critical), underLock("acme")(ctx, cleanUp))
	})
	if err != nil {
		t.Error(err)
	}
}

func TestActivityHasAtMostAThousandLocksAndLimits(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		locks, repeats, limits int
		hasPolicy              bool
		want                   string // in the error
	}{
		"the most":          {locks: 999, repeats: 2, limits: 1},
		"one more":          {locks: 999, repeats: 1, limits: 2, want: "has 1001 locks and limits; use at most 1000"},
		"one of the policy": {locks: 1000, repeats: 1, hasPolicy: true, want: "has 1001 locks and limits"},
		"far more":          {locks: 50_000, repeats: 1, limits: 50_000, want: "has 100000 locks and limits"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := withKeys(t, "of the policy")
			defer env.HoldLock("0")() // an accepted activity waits for its first lock, which is quicker than acquiring all
			if test.want == "" {
				env.RegisterDelayedCallback(env.CancelWorkflow, time.Second)
			}
			err := runSteps(env, doNothing, func(ctx workflow.Context) error {
				if test.hasPolicy {
					ctx = interceptors.WithPolicy(ctx, interceptors.Policy{Lock: interceptors.On, LockKey: "keys"})
				}
				for i := range test.locks * test.repeats {
					ctx = interceptors.WithLock(ctx, strconv.Itoa(i%test.locks))
				}
				for i := range test.limits {
					ctx = interceptors.WithTask(interceptors.WithLimit(ctx, strconv.Itoa(i), 1), "task")
				}
				return act(ctx)
			})
			if test.want != "" {
				wantFinal(t, err, interceptors.PolicyInvalid)
				wantText(t, err, test.want)
			} else if !temporal.IsCanceledError(err) {
				t.Errorf("got %v; want a wait until the cancellation", err)
			}
		})
	}
}

// auditor is a program's interceptor that runs the activity "audit" after each other one.
type auditor struct {
	interceptor.WorkerInterceptorBase
}

type auditorInbound struct {
	interceptor.WorkflowInboundInterceptorBase
}

type auditorOutbound struct {
	interceptor.WorkflowOutboundInterceptorBase
}

func (*auditor) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &auditorInbound{interceptor.WorkflowInboundInterceptorBase{Next: next}}
}

func (a *auditorInbound) Init(next interceptor.WorkflowOutboundInterceptor) error {
	return a.Next.Init(&auditorOutbound{interceptor.WorkflowOutboundInterceptorBase{Next: next}})
}

func (a *auditorOutbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	call := a.Next.ExecuteActivity(ctx, activityType, args...)
	if activityType != "audit" {
		_ = call.Get(ctx, nil)
		_ = workflow.ExecuteActivity(ctx, "audit", activityType).Get(ctx, nil)
	}
	return call
}

func TestInterceptorsActivityDoesNotWaitForTheHoldOfItsWorkflow(t *testing.T) {
	t.Parallel()
	for name, hold := range map[string]holding{"a lock": underLock("acme"), "a permit": underLimit("acme", 1)} {
		env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Worker: sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{new(auditor)}}})
		var audited []string
		env.RegisterActivityWithOptions(func(_ context.Context, activityType string) error {
			audited = append(audited, activityType)
			return nil
		}, activity.RegisterOptions{Name: "audit"})
		err := runSteps(env, doNothing, hold.around(act))
		if want := []string{"temporal-redis.AcquireHold", "act", "temporal-redis.ReleaseHold"}; err != nil || !slices.Equal(audited, want) {
			t.Errorf("%s: got the audits %q and %v; want %q", name, audited, err, want)
		}
	}
}
