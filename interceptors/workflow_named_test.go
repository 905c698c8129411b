package interceptors_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/testsuite"
)

// naming adds locks or limits to a context.
type naming func(workflow.Context) workflow.Context

func withLock(name string) naming {
	return func(ctx workflow.Context) workflow.Context { return interceptors.WithLock(ctx, name) }
}

func withLimit(name string, n int) naming {
	return func(ctx workflow.Context) workflow.Context { return interceptors.WithLimit(ctx, name, n) }
}

func withCritical(ctx workflow.Context) workflow.Context {
	return interceptors.WithPolicy(ctx, interceptors.Critical)
}

// discarded derives a context, and returns its parent.
func discarded(derive naming) naming {
	return func(ctx workflow.Context) workflow.Context {
		derive(ctx)
		return ctx
	}
}

// runNamed runs a workflow with one attempt of one activity, and returns its error.
func runNamed(env *testsuite.WorkflowEnvironment, code func(context.Context) error, names ...naming) error {
	env.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
		})
		for _, name := range names {
			ctx = name(ctx)
		}
		return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
	})
	return env.GetWorkflowError()
}

func TestActivityHoldsTheLocksAndPermitsOfItsCall(t *testing.T) {
	t.Parallel()
	const ofWorkflow = "default-test-namespace/default-test-workflow-id"
	for name, test := range map[string]struct {
		names    []naming
		leases   []string
		hasFence bool
	}{
		"a lock": {
			names: []naming{withLock("customer/acme")}, leases: []string{"customer/acme"}, hasFence: true,
		},
		"a limit": {
			names: []naming{withLimit("anthropic", 1)}, leases: []string{"anthropic, permit 1"},
		},
		"locks before permits": {
			names: []naming{withLimit("b", 1), withLimit("a", 1), withLock("z")}, leases: []string{"z", "a, permit 1", "b, permit 1"}, hasFence: true,
		},
		"the same limit twice": {
			names: []naming{withLimit("a", 9), withLimit("a", 1)}, leases: []string{"a, permit 1"},
		},
		"a limit that a derived context replaces": {
			names:  []naming{withLimit("a", 1), discarded(withLimit("a", 0))},
			leases: []string{"a, permit 1"},
		},
		"a lock and a limit": {
			names: []naming{withLock("a"), withLimit("a", 1)}, leases: []string{"a", "a, permit 1"}, hasFence: true,
		},
		"a lock and Critical": {
			names: []naming{withLock("a"), withCritical}, leases: []string{ofWorkflow, "a"}, hasFence: true,
		},
		"the longest name, twice": {
			names: []naming{withLock(longestName), withLock(longestName)}, leases: []string{longestName, longestName}, hasFence: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var got []string
			var fenceErr error
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.RegisterDelayedCallback(env.CancelWorkflow, 30*time.Second) // an activity that waits for itself would be requeued forever
			err := runNamed(env, func(ctx context.Context) error {
				for _, lease := range locking.AllFromContext(ctx) {
					got = append(got, nameOf(lease))
				}
				_, fenceErr = activities.Fence(ctx)
				return nil
			}, test.names...)
			if err != nil || !slices.Equal(got, test.leases) {
				t.Errorf("got the leases %q, %v; want %q", got, err, test.leases)
			}
			if hasFence := fenceErr == nil; hasFence != test.hasFence {
				t.Errorf("got %v from Fence; want a fencing token: %v", fenceErr, test.hasFence)
			}
		})
	}
}

func nameOf(lease *locking.Lease) string {
	if lease.Place() == 0 {
		return lease.Resource()
	}
	return fmt.Sprint(lease.Resource(), ", permit ", lease.Place())
}

var longestName = strings.Repeat("ü", interceptors.MaxNameBytes/2)

func TestInvalidNamesFailTheFuture(t *testing.T) {
	t.Parallel()
	for cause, name := range map[string]naming{
		"WithLock: the name is empty":  withLock(""),
		"WithLimit: the name is empty": withLimit("", 1),
		"has 257 bytes":                withLock(longestName + "x"),
		"is not UTF-8":                 withLimit("\xff", 1),
		"is 0; use 1 or more":          withLimit("anthropic", 0),
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.SetOnActivityStartedListener(func(*activity.Info, context.Context, converter.EncodedValues) {
				t.Error("the activity was scheduled")
			})
			err := runNamed(env, doNothing, name)
			wantFinal(t, err, interceptors.PolicyInvalid)
			wantText(t, err, cause)
		})
	}
}

func TestActivityWaitsForWhatTheTestHolds(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		hold func(*testsuite.WorkflowEnvironment) (release func())
		name naming
		want notifier.Wait
	}{
		"a lock": {
			hold: func(env *testsuite.WorkflowEnvironment) func() { return env.HoldLock("acme") },
			name: withLock("acme"),
			want: notifier.Wait{Lock: "acme", Task: "the test"},
		},
		"a limit": {
			hold: func(env *testsuite.WorkflowEnvironment) func() { return env.HoldLimit("ai", 3) },
			name: withLimit("ai", 3),
			want: notifier.Wait{Lock: "ai", Places: 3},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			release := test.hold(env)
			env.RegisterDelayedCallback(release, 10*time.Minute)
			began := env.Now()
			err := runNamed(env, doNothing, test.name)
			if took := env.Now().Sub(began); err != nil || took < 10*time.Minute || took > 12*time.Minute {
				t.Errorf("got %v after %v; want success after 10m", err, took)
			}
			events := env.Events(t.Context(), "default-test-workflow-id", func(ev notifier.Event) bool { return ev.Wait != nil })
			got := *events[len(events)-1].Wait
			got.Since = time.Time{}
			if got != test.want {
				t.Errorf("got the wait %+v; want %+v", got, test.want)
			}
		})
	}
}
