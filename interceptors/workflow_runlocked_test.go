package interceptors_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// steps is workflow code.
type steps = func(workflow.Context) error

// holding runs steps inside RunLocked or RunLimited.
type holding func(workflow.Context, steps) error

func underLock(name string) holding {
	return func(ctx workflow.Context, fn steps) error { return interceptors.RunLocked(ctx, name, fn) }
}

func underLimit(name string, n int) holding {
	return func(ctx workflow.Context, fn steps) error { return interceptors.RunLimited(ctx, name, n, fn) }
}

// around returns steps that run fn inside the hold.
func (h holding) around(fn steps) steps {
	return func(ctx workflow.Context) error { return h(ctx, fn) }
}

// act runs the activity "act".
func act(ctx workflow.Context) error { return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil) }

func noSteps(workflow.Context) error { return nil }

// runSteps runs a workflow whose activity "act" has three attempts, and returns its error.
func runSteps(env *testsuite.WorkflowEnvironment, code func(context.Context) error, fn steps) error {
	env.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: "act"})
	// By name, since the SDK takes all closures that the compiler calls "func1" for the same workflow.
	env.RegisterWorkflowWithOptions(func(ctx workflow.Context) error {
		return fn(workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 3},
		}))
	}, workflow.RegisterOptions{Name: "steps"})
	env.ExecuteWorkflow("steps")
	return env.GetWorkflowError()
}

func heldIn(t *testing.T, env *testsuite.WorkflowEnvironment) []locking.Held {
	t.Helper()
	locks, err := env.Plugin().Locks(t.Context())
	if err != nil {
		t.Error(err)
		return nil
	}
	held, err := locks.List(t.Context())
	if err != nil {
		t.Error(err)
	}
	return held
}

func wantNothingHeld(t *testing.T, env *testsuite.WorkflowEnvironment) {
	t.Helper()
	if held := heldIn(t, env); len(held) > 0 {
		t.Errorf("got the locks %+v; want none", held)
	}
}

// Promise: hold-has-one-token
func TestActivitiesOfOneHoldShareItsLease(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	var got []string
	note := func(ctx context.Context) error {
		fence, err := activities.Fence(ctx)
		lease, _ := locking.FromContext(ctx)
		got = append(got, fmt.Sprint(lease.Resource(), " ", fence, " ", lease.ID()))
		return err
	}
	threeSteps := underLock("acme").around(func(ctx workflow.Context) error {
		return errors.Join(act(ctx), act(interceptors.WithLock(ctx, "a")), underLock("b")(ctx, act))
	})
	err := runSteps(env, note, func(ctx workflow.Context) error { return errors.Join(threeSteps(ctx), threeSteps(ctx)) })
	if leases := slices.Compact(slices.Clone(got)); err != nil || len(got) != 6 || len(leases) != 2 || leases[0] >= leases[1] {
		t.Errorf("got %q, %v; want one lease of acme three times, and then a later one", got, err)
	}
	wantNothingHeld(t, env)
}

func TestHoldIsReleasedHoweverTheFunctionEnds(t *testing.T) {
	t.Parallel()
	errOwn := temporal.NewApplicationError("declined", "Declined")
	for name, test := range map[string]struct {
		fn   steps
		want func(error) bool
	}{
		"a result": {noSteps, func(err error) bool { return err == nil }},
		"an error": {func(workflow.Context) error { return errOwn }, func(err error) bool { return strings.Contains(fmt.Sprint(err), "Declined") }},
		"a cancellation": {
			func(ctx workflow.Context) error { return workflow.Sleep(ctx, 2*time.Hour) }, temporal.IsCanceledError,
		},
		"continue-as-new": {
			func(ctx workflow.Context) error { return workflow.NewContinueAsNewError(ctx, "next") }, workflow.IsContinueAsNewError,
		},
		"a panic that the workflow recovers": {func(workflow.Context) error { panic("bug") }, func(err error) bool { return err == nil }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.RegisterDelayedCallback(env.CancelWorkflow, time.Hour)
			recovering := func(ctx workflow.Context) error {
				defer func() { _ = recover() }()
				return underLock("acme")(ctx, underLimit("acme", 2).around(test.fn))
			}
			err := runSteps(env, doNothing, func(ctx workflow.Context) error {
				err := recovering(ctx)
				_ = workflow.Sleep(ctx, time.Second)
				return err
			})
			if !test.want(err) {
				t.Errorf("got %v; want what the function returned", err)
			}
			wantNothingHeld(t, env)
		})
	}
}

// Promise: release-waits-a-minute
func TestReleaseWaitsAMinuteForAChildThatIgnoresItsCancellation(t *testing.T) {
	t.Parallel()
	for waitForCancellation, want := range map[bool]time.Duration{false: time.Minute, true: time.Hour} {
		env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
		env.RegisterWorkflowWithOptions(func(ctx workflow.Context) error {
			ctx, _ = workflow.NewDisconnectedContext(ctx)
			return workflow.Sleep(ctx, time.Hour)
		}, workflow.RegisterOptions{Name: "child"})
		failing := underLock("acme").around(func(ctx workflow.Context) error {
			ctx = workflow.WithChildOptions(ctx, workflow.ChildWorkflowOptions{WaitForCancellation: waitForCancellation})
			_ = workflow.ExecuteChildWorkflow(ctx, "child").GetChildWorkflowExecution().Get(ctx, nil)
			return errors.New("declined")
		})
		var got time.Duration
		err := runSteps(env, doNothing, func(ctx workflow.Context) error {
			began := workflow.Now(ctx)
			err := failing(ctx)
			got = workflow.Now(ctx).Sub(began)
			_ = workflow.Sleep(ctx, time.Hour) // the test environment would leak a child that is still open
			return err
		})
		wantText(t, err, "declined")
		if got != want {
			t.Errorf("WaitForCancellation %t: released after %v; want %v", waitForCancellation, got, want)
		}
		wantNothingHeld(t, env)
	}
}

func TestHoldWaitsInVirtualTime(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		block func(*testsuite.WorkflowEnvironment) (unblock func())
		hold  holding
	}{
		"for HoldLock":  {func(env *testsuite.WorkflowEnvironment) func() { return env.HoldLock("acme") }, underLock("acme")},
		"for HoldLimit": {func(env *testsuite.WorkflowEnvironment) func() { return env.HoldLimit("acme", 3) }, underLimit("acme", 3)},
		"for Redis": {
			func(env *testsuite.WorkflowEnvironment) func() { env.StopRedis(); return env.StartRedis }, underLock("acme"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.RegisterDelayedCallback(test.block(env), 10*time.Minute)
			began := env.Now()
			err := runSteps(env, doNothing, test.hold.around(act))
			if took := env.Now().Sub(began); err != nil || took < 10*time.Minute || took > 12*time.Minute {
				t.Errorf("got %v after %v; want success after 10m", err, took)
			}
			wantNothingHeld(t, env)
		})
	}
}

// Promise: hold-excludes-lock
func TestHoldsAndActivitiesOfOneNameExcludeEachOther(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		holder holding
		waiter steps
	}{
		"RunLocked waits":  {underLock("acme"), underLock("acme").around(act)},
		"WithLock waits":   {underLock("acme"), func(ctx workflow.Context) error { return act(interceptors.WithLock(ctx, "acme")) }},
		"RunLimited waits": {underLimit("acme", 1), underLimit("acme", 1).around(act)},
		"WithLimit waits":  {underLimit("acme", 1), func(ctx workflow.Context) error { return act(interceptors.WithLimit(ctx, "acme", 1)) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			began := env.Now()
			var waited time.Duration
			err := runSteps(env, doNothing, func(outside workflow.Context) error {
				done, result := workflow.NewFuture(outside)
				err := test.holder(outside, func(ctx workflow.Context) error {
					workflow.Go(outside, func(ctx workflow.Context) {
						result.SetError(test.waiter(ctx))
						waited = workflow.Now(ctx).Sub(began)
					})
					return workflow.Sleep(ctx, time.Hour)
				})
				return errors.Join(err, done.Get(outside, nil))
			})
			if err != nil || waited < time.Hour {
				t.Errorf("got %v after %v; want success after the holder's hour", err, waited)
			}
		})
	}
}

func TestManyWorkflowsWaitForAHoldWithFewAttempts(t *testing.T) {
	t.Parallel()
	const workflows, permits = 30, 3
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	var attempts atomic.Int32
	env.SetOnActivityStartedListener(func(*activity.Info, context.Context, converter.EncodedValues) { attempts.Add(1) })
	takesAnHour := underLimit("acme", permits).around(func(ctx workflow.Context) error { return workflow.Sleep(ctx, time.Hour) })
	env.RegisterWorkflowWithOptions(takesAnHour, workflow.RegisterOptions{Name: "import"})
	began := env.Now()
	err := runSteps(env, doNothing, func(ctx workflow.Context) (err error) {
		var children []workflow.Future
		for range workflows {
			children = append(children, workflow.ExecuteChildWorkflow(ctx, "import"))
		}
		for _, child := range children {
			err = errors.Join(err, child.Get(ctx, nil))
		}
		return err
	})
	const want = workflows / permits * time.Hour
	if took := env.Now().Sub(began); err != nil || took < want || took > want+time.Hour || attempts.Load() > 10*workflows {
		t.Errorf("got %v after %v and %d attempts; want success after %v and a few attempts for each workflow", err, took, attempts.Load(), want)
	}
}

func TestWaiterForAHoldOutlivesTheWorkflowInFrontOfIt(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterDelayedCallback(env.HoldLock("acme"), 10*time.Minute)
	env.RegisterWorkflowWithOptions(func(ctx workflow.Context) error {
		workflow.Go(ctx, func(ctx workflow.Context) { _ = underLock("acme")(ctx, noSteps) })
		return workflow.Sleep(ctx, 5*time.Minute)
	}, workflow.RegisterOptions{Name: "leaves"})
	err := runSteps(env, doNothing, func(ctx workflow.Context) error {
		workflow.ExecuteChildWorkflow(ctx, "leaves")
		return errors.Join(workflow.Sleep(ctx, time.Minute), underLock("acme")(ctx, act))
	})
	if err != nil {
		t.Errorf("got %v; want success", err)
	}
}

func TestCanceledWaiterOfAHoldRunsNothing(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	release := env.HoldLock("acme")
	env.RegisterDelayedCallback(env.CancelWorkflow, time.Minute)
	err := runSteps(env, doNothing, underLock("acme").around(func(workflow.Context) error { return errors.New("the function ran") }))
	if !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
	release()
	wantNothingHeld(t, env)
}

// Promise: lost-hold-reported
func TestLostHoldFailsTheNextActivityAndRunLocked(t *testing.T) {
	t.Parallel()
	errOwn := temporal.NewApplicationError("declined", "Declined")
	for name, afterLoss := range map[string]steps{
		"the next activity":      act,
		"an ignored activity":    func(ctx workflow.Context) error { _ = act(ctx); return nil },
		"no more activities":     noSteps,
		"an error":               func(workflow.Context) error { return errOwn },
		"continue-as-new":        func(ctx workflow.Context) error { return workflow.NewContinueAsNewError(ctx, "next") },
		"inside a second hold":   underLimit("other", 1).around(act),
		"with a lock of its own": func(ctx workflow.Context) error { return act(interceptors.WithLock(ctx, "other")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			env.SetOnActivityStartedListener(func(info *activity.Info, _ context.Context, _ converter.EncodedValues) {
				if info.Attempt > 1 {
					t.Errorf("%s was retried", info.ActivityType.Name)
				}
			})
			runs := 0
			flush := func(context.Context) error {
				runs++
				env.FlushRedis()
				return nil
			}
			err := runSteps(env, flush, underLock("acme").around(func(ctx workflow.Context) error {
				if err := act(ctx); err != nil {
					return fmt.Errorf("before the loss: %s", err.Error())
				}
				return afterLoss(ctx)
			}))
			wantFinal(t, err, interceptors.LeaseLost)
			wantText(t, err, `no longer holds the lock "acme"`)
			if workflow.IsContinueAsNewError(err) {
				t.Error("the workflow continues as new, which hides the loss")
			}
			if runs != 1 {
				t.Errorf("the code ran %d times; want none after the loss", runs)
			}
			wantNothingHeld(t, env)
		})
	}
}

func TestLostHoldCancelsTheRunningActivity(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{LockTTL: 10 * time.Second, LockRenewEvery: 10 * time.Millisecond}})
	var causes []error
	err := runSteps(env, func(ctx context.Context) error {
		env.FlushRedis()
		<-ctx.Done()
		causes = append(causes, context.Cause(ctx))
		return ctx.Err()
	}, underLock("acme").around(act))
	wantFinal(t, err, interceptors.LeaseLost)
	if len(causes) != 1 || !errors.Is(causes[0], locking.ErrLost) {
		t.Errorf("got the causes %v; want ErrLost, once", causes)
	}
}

func TestLostPermitOfAHoldFailsNothing(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	var held []int
	err := runSteps(env, func(context.Context) error {
		held = append(held, len(heldIn(t, env)))
		env.FlushRedis()
		return nil
	}, underLimit("acme", 2).around(func(ctx workflow.Context) error { return errors.Join(act(ctx), act(ctx)) }))
	if err != nil || !slices.Equal(held, []int{1, 0}) {
		t.Errorf("got %v with %v permits; want success, with a permit that is not taken again", err, held)
	}
}

func TestInvalidHoldsFailWithTheirCause(t *testing.T) {
	t.Parallel()
	const again = "holds this name already"
	leaked := func(ctx workflow.Context) error {
		var inside workflow.Context
		_ = underLock("acme")(ctx, func(ctx workflow.Context) error { inside = ctx; return nil })
		return act(inside)
	}
	with := func(name naming, fn steps) steps { return func(ctx workflow.Context) error { return fn(name(ctx)) } }
	const ofWorkflow = "default-test-namespace/default-test-workflow-id"
	for name, test := range map[string]struct {
		fn    steps
		cause string
	}{
		"no name":               {underLock("").around(act), "RunLocked: the name is empty"},
		"no permits":            {underLimit("acme", 0).around(act), `RunLimited: the limit "acme" is 0`},
		"RunLocked inside":      {underLock("acme").around(underLimit("acme", 1).around(underLock("acme").around(act))), again},
		"RunLimited inside":     {underLimit("acme", 5).around(underLimit("acme", 9).around(act)), again},
		"WithLock inside":       {underLock("acme").around(with(withLock("acme"), act)), again},
		"WithLimit around":      {with(withLimit("acme", 5), underLimit("acme", 5).around(act)), again},
		"the policy's lock":     {underLock(ofWorkflow).around(with(withCritical, act)), again},
		"a context that leaked": {leaked, `belongs to RunLocked("acme"), which has returned`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
			err := runSteps(env, func(context.Context) error { return errors.New("the code ran") }, test.fn)
			wantFinal(t, err, interceptors.PolicyInvalid)
			wantText(t, err, test.cause)
			wantNothingHeld(t, env)
		})
	}
}

func TestHoldRejectsATaskQueueWithALimit(t *testing.T) {
	t.Parallel()
	limits := map[string]worker.Limit{"default-test-taskqueue": {Concurrency: 1}}
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{QueueLimits: limits}})
	err := runSteps(env, doNothing, underLock("acme").around(act))
	wantFinal(t, err, interceptors.PolicyInvalid)
	wantText(t, err, "has a queue limit; run the workflow on another task queue")
}

func TestHoldFailsIfAllWorkersAreSetUpWrongly(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{TemporalNamespace: "another"}})
	var attempts atomic.Int32
	env.SetOnActivityStartedListener(func(*activity.Info, context.Context, converter.EncodedValues) { attempts.Add(1) })
	err := runSteps(env, doNothing, underLock("acme").around(act))
	wantFinal(t, err, interceptors.PolicyInvalid)
	if got := attempts.Load(); got != 2 {
		t.Errorf("got %d attempts; want one to acquire, and one to release", got)
	}
}

func TestHoldNeedsThePlugin(t *testing.T) {
	t.Parallel()
	env := new(sdktestsuite.WorkflowTestSuite).NewTestWorkflowEnvironment()
	env.ExecuteWorkflow(underLock("acme").around(noSteps))
	if err := env.GetWorkflowError(); !temporal.IsPanicError(err) || !strings.Contains(err.Error(), "need the temporal-redis plugin") {
		t.Errorf("got %v; want a panic that names the remedy", err)
	}
}
