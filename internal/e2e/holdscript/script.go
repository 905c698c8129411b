// Package holdscript has a workflow that runs a script inside RunLocked or, as a control, without it. The tests of
// upgrades also build it with release 0.6.0, so it uses only that release's API. Recorded histories depend on its
// commands.
package holdscript

import (
	"errors"
	"fmt"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
)

// Script is the input of Run.
type Script struct {
	Lock  string // the name for RunLocked; if empty, the steps run without a lock, for comparison
	Steps []Step
	// Patience is the longest time that a job blocks. With 0, the job blocks until it is canceled, for up to an hour.
	Patience time.Duration
	Habit    Habit `json:",omitempty"`
}

// Op is what a step does.
type Op string

// The operations. Activity, Child and Timer each start a future, so only they can be the Steps of All, Race and Leave.
const (
	Activity Op = "activity" // runs the Job
	Child    Op = "child"    // runs the Job in a child workflow, with WaitForCancellation
	Timer    Op = "timer"    // sleeps for Job.Takes

	All        Op = "all"        // starts its steps, and gets their results in order, up to the first error
	Race       Op = "race"       // starts its steps, and gets the first result
	RaceCancel Op = "raceCancel" // is like Race, and then cancels the other steps
	Leave      Op = "leave"      // starts its steps, and does not wait
	Nested     Op = "nested"     // runs its steps inside RunLimited
	Go         Op = "go"         // runs its steps in a coroutine, and does not wait
	Detach     Op = "detach"     // runs its steps on a disconnected context
	Callback   Op = "callback"   // runs its steps in a Selector's callback, which first wakes the script
	Ignore     Op = "ignore"     // runs its steps, and ignores their error
	Compensate Op = "compensate" // runs its steps and, after an error, the Job on a disconnected context
	Signal     Op = "signal"     // waits for the signal SignalName
	Fail       Op = "fail"       // returns an error
	Continue   Op = "continue"   // continues as new, with no steps
)

// Step is one step of a script.
type Step struct {
	Op    Op     `json:"op"`
	Job   Job    `json:"job,omitzero"`
	Steps []Step `json:"steps,omitempty"`
}

// The names of the workflow's signal and query.
const (
	SignalName = "go"
	TraceQuery = "trace" // returns the outcome of each finished step, and the winner of each race
)

// Register registers the workflows and the activity.
func Register(r worker.Registry, w *Worker) {
	r.RegisterWorkflow(Run)
	r.RegisterWorkflow(RunJob)
	r.RegisterActivity(w)
}

// Run is the workflow that runs a script's steps, inside RunLocked if the script names a lock.
func Run(ctx workflow.Context, s Script) error {
	r := &runner{Script: s}
	ctx = workflow.WithValue(ctx, scriptKey{}, s)
	if err := workflow.SetQueryHandler(ctx, TraceQuery, func() ([]string, error) { return r.trace, nil }); err != nil {
		return err
	}
	if s.Lock == "" {
		return r.runAll(ctx, s.Steps)
	}
	return interceptors.RunLocked(ctx, s.Lock, func(ctx workflow.Context) error { return r.runAll(ctx, s.Steps) })
}

// RunJob is the child workflow.
func RunJob(ctx workflow.Context, c Call) error {
	c.Waits = true
	err := c.start(ctx).Get(ctx, nil)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Outcome returns the kind of an error, without the ids that differ between runs.
func Outcome(err error) string {
	app, isApp := errors.AsType[*temporal.ApplicationError](err)
	switch {
	case err == nil:
		return "ok"
	case temporal.IsCanceledError(err):
		return "canceled"
	case isApp:
		return app.Type()
	}
	return fmt.Sprintf("%T", err)
}

type runner struct {
	Script
	trace []string
	holds int // how many Nested steps have started
}

func (r *runner) runAll(ctx workflow.Context, steps []Step) error {
	for _, step := range steps {
		err := r.run(ctx, step)
		r.trace = append(r.trace, fmt.Sprint(step.Op, ": ", Outcome(err)))
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) run(ctx workflow.Context, s Step) error {
	switch s.Op {
	case All:
		for _, future := range r.startAll(ctx, s.Steps) {
			if err := future.Get(ctx, nil); err != nil {
				return err
			}
		}
	case Race:
		return r.race(ctx, s.Steps)
	case RaceCancel:
		ctx, cancel := workflow.WithCancel(ctx)
		err := r.race(ctx, s.Steps)
		cancel()
		return err
	case Leave:
		r.startAll(ctx, s.Steps)
	case Nested:
		return r.nest(ctx, s.Steps)
	case Go:
		workflow.Go(ctx, func(ctx workflow.Context) { _ = r.runAll(ctx, s.Steps) })
	case Detach:
		disconnected, _ := workflow.NewDisconnectedContext(ctx)
		return r.runAll(disconnected, s.Steps)
	case Callback:
		return r.wakeFromCallback(ctx, s)
	case Ignore:
		_ = r.runAll(ctx, s.Steps)
	case Compensate:
		err := r.runAll(ctx, s.Steps)
		if err != nil {
			disconnected, _ := workflow.NewDisconnectedContext(ctx)
			_ = r.runAll(disconnected, []Step{{Op: Activity, Job: s.Job}})
		}
		return err
	case Signal:
		workflow.GetSignalChannel(ctx, SignalName).Receive(ctx, nil)
	case Fail:
		return temporal.NewApplicationError("the script fails", "Scripted")
	case Continue:
		return workflow.NewContinueAsNewError(ctx, "Run", Script{})
	default:
		return r.start(ctx, s).Get(ctx, nil)
	}
	return nil
}

func (r *runner) race(ctx workflow.Context, steps []Step) (err error) {
	selector := workflow.NewSelector(ctx)
	for i, future := range r.startAll(ctx, steps) {
		selector.AddFuture(future, func(f workflow.Future) {
			r.trace = append(r.trace, fmt.Sprint("winner: ", i))
			err = f.Get(ctx, nil)
		})
	}
	selector.Select(ctx)
	return err
}

// wakeFromCallback waits until a Selector's callback wakes it after Job.Takes. The callback then runs the steps, and
// may block. The SDK does not count a callback that blocks as progress. So it depends on the plugin's coroutines in
// which workflow task wakeFromCallback returns.
func (r *runner) wakeFromCallback(ctx workflow.Context, s Step) error {
	woken, wake := workflow.NewFuture(ctx)
	workflow.Go(ctx, func(ctx workflow.Context) {
		workflow.NewSelector(ctx).AddFuture(r.start(ctx, Step{Op: Timer, Job: s.Job}), func(workflow.Future) {
			wake.SetValue(nil)
			_ = r.runAll(ctx, s.Steps)
		}).Select(ctx)
	})
	return woken.Get(ctx, nil)
}

func (r *runner) nest(ctx workflow.Context, steps []Step) error {
	if r.Lock == "" {
		return r.runAll(ctx, steps)
	}
	r.holds++
	return interceptors.RunLimited(ctx, fmt.Sprint(r.Lock, "/", r.holds), 1, func(ctx workflow.Context) error { return r.runAll(ctx, steps) })
}

func (r *runner) startAll(ctx workflow.Context, steps []Step) (futures []workflow.Future) {
	for _, s := range steps {
		futures = append(futures, r.start(ctx, s))
	}
	return futures
}

func (r *runner) start(ctx workflow.Context, s Step) workflow.Future {
	call := Call{Job: s.Job, Lock: r.Lock, Holder: workflow.GetInfo(ctx).WorkflowExecution.ID, Patience: r.Patience}
	if s.Op == Timer {
		return workflow.NewTimer(ctx, s.Job.Takes)
	}
	if s.Job.IsDisconnected {
		ctx, _ = workflow.NewDisconnectedContext(ctx)
	}
	if s.Op == Activity {
		return call.start(ctx)
	}
	options := workflow.ChildWorkflowOptions{WaitForCancellation: s.Job.Waits}
	if s.Job.IsAbandoned {
		options.ParentClosePolicy = enumspb.PARENT_CLOSE_POLICY_ABANDON
	}
	child := workflow.ExecuteChildWorkflow(workflow.WithChildOptions(ctx, options), RunJob, call)
	_ = child.GetChildWorkflowExecution().Get(ctx, nil) // if the start fails, the child's future returns the same error
	return child
}
