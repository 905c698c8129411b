package activitytask

import (
	"context"
	"math"
	"sync"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	failurepb "go.temporal.io/api/failure/v1"
	"go.temporal.io/api/workflowservice/v1"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
)

// Runs finds out when runs of workflows close or cancel their activities. It makes one request for each run in each
// interval of Round, however many activities the run has. The zero value is ready for use, and safe for concurrent use.
type Runs struct {
	mu      sync.Mutex
	watched map[history.Run]*watchedRun
}

// watchedRun is a run whose state Runs polls. Runs.mu guards it.
type watchedRun struct {
	isClosed bool
	watches  map[*watch]bool
	stop     func() // stops the requests
}

// watch is one call of Runs.watch.
type watch struct {
	awaits func(runState) bool
	fire   func() // starts the callback; further calls do nothing
}

// runState is what the server reports of a run.
type runState struct {
	isClosed bool
	canceled []Canceled
	retries  map[string]pendingRetry // by activity id
}

// pendingRetry is an activity whose last attempt has failed.
type pendingRetry struct {
	attempt     int32 // the number of the running attempt, or else of the next attempt
	lastFailure *failurepb.Failure
}

func hasClosed(run runState) bool { return run.isClosed }

// watch calls f on its own goroutine when the run of an activity has the awaited state, unless stop is called first.
// Call stop once.
func (r *Runs) watch(s *server, awaits func(runState) bool, f func()) (stop func()) {
	run := s.run()
	w := &watch{awaits: awaits, fire: sync.OnceFunc(func() { go f() })}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watched == nil {
		r.watched = make(map[history.Run]*watchedRun)
	}
	watched := r.watched[run]
	if watched == nil {
		watched = &watchedRun{watches: make(map[*watch]bool)}
		watched.stop = poll(everyRound, func(ctx context.Context) bool { return r.update(ctx, s, watched) }, func() {})
		r.watched[run] = watched
	}
	watched.watches[w] = true
	if awaits(runState{isClosed: watched.isClosed}) {
		w.fire()
	}

	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(watched.watches, w)
		if len(watched.watches) == 0 {
			watched.stop()
			delete(r.watched, run)
		}
	}
}

// update queries the state of a run for its watches, and reports whether it has closed.
func (r *Runs) update(ctx context.Context, s *server, watched *watchedRun) (isClosed bool) {
	state, err := s.describeRun(ctx)
	if err != nil { // the next round asks again
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	watched.isClosed = state.isClosed
	for w := range watched.watches {
		if w.awaits(state) {
			w.fire()
		}
	}
	return state.isClosed
}

func (s *server) run() history.Run {
	return history.Run{Namespace: s.namespace, WorkflowID: s.execution.GetWorkflowId(), RunID: s.execution.GetRunId()}
}

// describeRun returns the state of the activity's run. A deleted run is closed, and a paused one is open.
func (s *server) describeRun(ctx context.Context) (run runState, _ error) {
	response, err := s.service.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: s.namespace, Execution: s.execution,
	})
	if isGone(err) || response.GetWorkflowExecutionInfo().GetCloseTime() != nil {
		return runState{isClosed: true}, nil
	}
	run.retries = make(map[string]pendingRetry)
	for _, pending := range response.GetPendingActivities() {
		if pending.GetAttempt() > 1 {
			run.retries[pending.GetActivityId()] = pendingRetry{attempt: pending.GetAttempt(), lastFailure: pending.GetLastFailure()}
		}
		if pending.GetState() == enumspb.PENDING_ACTIVITY_STATE_CANCEL_REQUESTED {
			one := Canceled{ID: pending.GetActivityId(), Type: pending.GetActivityType().GetName()}
			if started := pending.GetLastStartedTime(); started != nil {
				one.started = started.AsTime()
			}
			run.canceled = append(run.canceled, one)
		}
	}
	for _, pending := range response.GetPendingNexusOperations() {
		if pending.GetCancellationInfo() != nil {
			run.canceled = append(run.canceled, Canceled{IsOperation: true, started: pending.GetScheduledTime().AsTime()})
		}
	}
	return run, err
}

// Round is the longest time between two queries about the same run or attempt. So a worker cancels the code of a
// canceled activity within that time. Workflow histories have a timer that is derived from Round, so it cannot change.
const Round = 25 * time.Second

func everyRound() time.Duration { return Round }

// poll calls isTrue after each interval, and f once that is true, unless stop is called first. It needs no goroutine
// during the intervals.
func poll(interval func() time.Duration, isTrue func(context.Context) bool, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	isTrueNow := func() bool {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return isTrue(ctx)
	}
	var timer *time.Timer
	timer = time.AfterFunc(math.MaxInt64, func() { // start with an endless delay, so that the callback cannot run before timer is assigned
		switch {
		case ctx.Err() != nil:
		case isTrueNow():
			f()
		default:
			timer.Reset(interval())
		}
	})
	timer.Reset(interval())
	return func() {
		timer.Stop()
		cancel()
	}
}
