package interceptors

import (
	"slices"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
)

// This file tracks the activities and child workflows that start inside RunLocked or RunLimited, so that the release
// can wait for them.
//
// The function gets the SDK's own futures, with the user's options. No other future is ready at the same moment for a
// Selector, or decodes with the activity's data converter. But without WaitForCancellation such a future is ready as soon
// as its activity is canceled, and the SDK hides the real end. So hold.AwaitActivity queries the server for that
// (activity_holdcanceled.go).

// cancelGrace is how long a release waits for canceled activities and child workflows: a minute, which histories
// record. Workers cancel the code of such activities within one activitytask.Round, so two rounds allow for one request
// that fails.
const cancelGrace = 2*activitytask.Round + 10*time.Second

// compensationRounds is how often the other coroutines may run after an error, before the release looks at what is
// open. A coroutine that starts a compensation may first have to be woken by a chain of others, and each link of that
// chain takes one round.
const compensationRounds = 8

// inside tracks the activities and child workflows that the function of a hold has started, also in nested holds.
type inside struct {
	steps     []*step       // oldest first; some may have closed
	canceled  cancellations // see cancelLog
	abandoned []*abandonedChild
	nested    nestedHolds
	hasFailed bool // the function has returned an error, and its context is canceled

	// These keep a fan-out from taking quadratic time; see add.
	lastTask    int               // the length of history when the last step was added
	unread      []workflow.Future // the futures of activities whose results have not been read
	hasWrappers bool              // a program's interceptor has wrapped one of these futures
}

// step is an activity or a child workflow. Nested scopes share it.
type step struct {
	future workflow.Future // as the function has got it
	call   *activityCall   // nil for a child

	hidesEnd    bool      // a canceled activity may keep running although its future is ready
	scheduled   time.Time // set if hidesEnd is true
	wasCanceled *bool     // set if hidesEnd is true, once the future is ready

	child     workflow.Context // the child workflow's context; nil for an activity
	isBounded bool             // the step is a child workflow without WaitForCancellation

	hadGrace bool // one release has already waited cancelGrace for it, so no other release waits
}

// hasClosed reports whether nothing is left to wait for. It does not block.
func (s *step) hasClosed(ctx workflow.Context) bool {
	return s.hadGrace || (s.future.IsReady() && !s.isCanceledActivity(ctx))
}

func (s *step) isCanceledActivity(ctx workflow.Context) bool {
	if !s.hidesEnd || !s.future.IsReady() {
		return false
	}
	if s.wasCanceled == nil {
		s.wasCanceled = new(s.readCancellation(ctx))
	}
	return *s.wasCanceled
}

// readCancellation reports whether the function gets a CanceledError from a future that is ready. Get of a program's
// wrapper may have side effects, so it is called only for an activity that was canceled. That call has to stay: a wrapper
// may replace the error, and the histories of version 0.7 then have no hold.AwaitActivity.
func (s *step) readCancellation(ctx workflow.Context) bool {
	if !s.call.isSelectable() && s.call.hasResultOfSDK() && !temporal.IsCanceledError(s.call.scheduled.Get(ctx, nil)) {
		return false
	}
	return temporal.IsCanceledError(s.future.Get(ctx, nil))
}

// await waits until the future is ready, also after a cancellation.
func (s *step) await(ctx workflow.Context, run *workflowInbound) {
	run.await(ctx, func() bool { return s.future.IsReady() || (s.call != nil && s.call.waitsForGet()) })
	if !s.future.IsReady() {
		_ = s.future.Get(ctx, nil)
	}
}

func (s *step) isChild() bool { return s.child != nil }

// track makes the releases of the scope and of those around it wait for a step.
func (s *scope) track(ctx workflow.Context, started *step) {
	for ; s != nil; s = s.outer {
		s.inside.add(ctx, started)
		if s.outer != nil {
			s.outer.inside.nested.hasSteps = true
		}
	}
}

// add adds a step, and first forgets those that have closed, unless that can be left to the next workflow task.
func (in *inside) add(ctx workflow.Context, started *step) {
	task := workflow.GetInfo(ctx).GetCurrentHistoryLength()
	if task != in.lastTask || (in.mustReadBefore(started) && slices.ContainsFunc(in.unread, workflow.Future.IsReady)) {
		in.forgetClosed(ctx)
	}
	in.lastTask = task
	in.steps = append(in.steps, started)
	in.noteUnread(started)
}

// minFanOut is the number of open activities from which a new activity no longer checks the futures of all the others.
// Those checks would make a large fan-out take quadratic time.
const minFanOut = 64

// mustReadBefore reports whether the futures of canceled activities have to be read before this step starts. Earlier
// releases read them before each step, and the commands in their histories may depend on that. Get of a program's
// wrapper may add commands. Get of the SDK only makes all coroutines run once more, as resultObserver.observe does
// anyway for an activity with status events.
func (in *inside) mustReadBefore(started *step) bool {
	isObserved := !started.isChild() && !started.call.given.Hidden
	return in.hasWrappers || !isObserved || len(in.unread) < minFanOut
}

func (in *inside) forgetClosed(ctx workflow.Context) {
	in.steps = slices.DeleteFunc(in.steps, func(s *step) bool { return s.hasClosed(ctx) })
	in.unread = in.unread[:0]
	for _, s := range in.steps {
		in.noteUnread(s)
	}
}

func (in *inside) noteUnread(s *step) {
	if !s.isChild() && s.wasCanceled == nil {
		in.unread = append(in.unread, s.future)
		in.hasWrappers = in.hasWrappers || !s.call.isSelectable()
	}
}

// abandonedChild is a child workflow with the close policy abandon. Such a child survives the failure of its parent, so
// an error of a hold's function does not cancel it either.
type abandonedChild struct {
	future  workflow.Future
	follows workflow.Context // it is canceled with this context
}

// startChild starts a child workflow inside the scope.
func (s *scope) startChild(ctx workflow.Context, start func(workflow.Context) workflow.ChildWorkflowFuture) workflow.ChildWorkflowFuture {
	if s == nil || s.usesV06Rules || ctx.Err() != nil { // the SDK starts no child with a canceled context
		return start(ctx)
	}
	options := workflow.GetChildWorkflowOptions(ctx)
	if options.ParentClosePolicy != enumspb.PARENT_CLOSE_POLICY_ABANDON {
		future := start(ctx)
		s.track(ctx, &step{future: future, child: ctx, isBounded: !options.WaitForCancellation})
		return future
	}

	spared, cancel := workflow.NewDisconnectedContext(ctx)
	future := start(spared)
	child := &abandonedChild{future: future, follows: ctx}
	for ; s != nil; s = s.outer {
		open := s.inside.abandoned
		if len(open) == cap(open) { // prune only when the slice is full, so that a fan-out takes linear time
			open = slices.DeleteFunc(open, func(c *abandonedChild) bool { return c.future.IsReady() })
		}
		s.inside.abandoned = append(open, child)
	}
	workflow.GoNamed(spared, "temporal-redis-abandoned", func(spared workflow.Context) {
		_ = workflow.Await(spared, func() bool { return future.IsReady() || child.follows.Err() != nil })
		cancel()
	})
	return future
}

// withCancel returns the context of the function, and a function that cancels it after an error. Child workflows with
// the close policy abandon are spared, and from then on are canceled only with the outer context.
func (in *inside) withCancel(outer workflow.Context) (_ workflow.Context, onError func()) {
	inner, cancel := workflow.WithCancel(outer)
	return inner, func() {
		in.hasFailed = true
		wanted := slices.DeleteFunc(in.abandoned, func(c *abandonedChild) bool { return c.follows.Err() != nil })
		in.abandoned = nil
		cancel()
		for _, child := range wanted {
			if child.follows.Err() != nil {
				child.follows = outer
			}
		}
	}
}

// awaitInside waits until the hold may be released. Other coroutines may add steps meanwhile.
func (s *scope) awaitInside(ctx workflow.Context) {
	for {
		if s.inside.hasFailed {
			for range compensationRounds {
				yield(ctx)
			}
		}
		bounded, unbounded := s.inside.awaited(ctx)
		switch {
		case len(bounded) > 0:
			s.awaitWithinGrace(ctx, bounded)
		case len(unbounded) > 0:
			unbounded[0].await(ctx, s.run)
		case s.inside.hasFailed && s.inside.nested.areAwaited(ctx, s.run):
			s.inside.nested.await(ctx, s.run)
		default:
			return
		}
	}
}

// awaited returns the steps for which the release waits cancelGrace at most, and those for which it waits until their
// futures are ready.
func (in *inside) awaited(ctx workflow.Context) (bounded, unbounded []*step) {
	in.forgetClosed(ctx)
	for _, s := range in.steps {
		switch {
		case s.isChild() && !in.hasFailed:
		case s.isBounded && s.child.Err() != nil, s.isCanceledActivity(ctx):
			bounded = append(bounded, s)
		default:
			unbounded = append(unbounded, s)
		}
	}
	return bounded, unbounded
}

// awaitWithinGrace waits for canceled activities and for children, until they have closed or cancelGrace is over.
func (s *scope) awaitWithinGrace(ctx workflow.Context, steps []*step) {
	options := s.ownOptions(ctx)
	options.StartToCloseTimeout, options.ScheduleToCloseTimeout = cancelGrace, cancelGrace
	own, stopTimer := s.ownContext(ctx, options)
	end := workflow.Now(own).Add(cancelGrace)

	activitiesHaveClosed := true
	if oldest := slices.IndexFunc(steps, func(s *step) bool { return !s.isChild() }); oldest >= 0 {
		query := workflow.WithValue(own, canceledKey, steps[oldest].scheduled)
		query = workflow.WithValue(query, policyKey, Policy{Status: Off, Pause: Off}) // it needs no Redis
		activitiesHaveClosed = workflow.ExecuteActivity(query, hold.AwaitActivity).Get(own, nil) == nil
	}
	allHaveClosed := func() bool {
		return activitiesHaveClosed && !slices.ContainsFunc(steps, func(s *step) bool { return !s.future.IsReady() })
	}
	if left := end.Sub(workflow.Now(own)); left > 0 && !allHaveClosed() {
		_, _ = workflow.AwaitWithTimeout(own, left, allHaveClosed)
	}
	stopTimer()

	if !allHaveClosed() {
		workflow.GetLogger(ctx).Warn("a hold no longer waits for a canceled activity or child workflow, which is still open after a minute; "+
			"set WaitForCancellation to wait longer", "op", "workflow")
	}
	for _, s := range steps {
		s.hadGrace = true
	}
}

// yield lets the other coroutines of the run continue until they block.
func yield(ctx workflow.Context) {
	done, result := workflow.NewFuture(ctx)
	workflow.GoNamed(ctx, "temporal-redis-yield", func(workflow.Context) { result.SetValue(nil) })
	_ = done.Get(ctx, nil)
}
