package notifier

import (
	"context"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
)

// StatusSource returns the status of workflows and tasks from another place than Redis.
// worker.NewStatusSource returns one that queries Temporal. It lets a subscription report changes that
// were never published (a terminated workflow, a worker that was killed), and continue during an
// outage of Redis. See [WithStatusSource].
type StatusSource interface {
	// States returns one event for the newest run of a workflow id and one for each known task of
	// it, or none if the workflow id is unknown. It sets RunID, WorkflowType, Started, RunCreated, TaskID,
	// Call, Round, RoundEnd, ActivityID, ActivityType, Attempt, Try, Status, Reason, NextAttempt, Final and Time; other
	// fields are ignored. ctx has a deadline; AwaySince(ctx) reports whether Redis is unavailable. States must be safe
	// for concurrent use.
	States(ctx context.Context, workflowID string) ([]Event, error)
}

// awayKey is the key of the context value that AwaySince returns.
type awayKey struct{}

// AwaySince returns since when the subscription that calls a [StatusSource] cannot reach Redis, or the
// zero time if it can. ctx is the context of [StatusSource.States].
//
// Programs do not need it, unless they implement a StatusSource.
func AwaySince(ctx context.Context) time.Time {
	since, _ := ctx.Value(awayKey{}).(time.Time)
	return since
}

// OriginSource is the Event.Origin of events from a StatusSource.
const OriginSource = "temporal"

// WithStatusSource replaces the hub's default source. A nil source turns it off. The hub of Plugin.Subscriber queries
// the plugin's Temporal client by default, and that of [NewSubscriber] has no default.
//
// The subscription queries source when the workflow has had no event for
// [SubscriberOptions.StatusEvery], six times less often while events come, and during an outage of Redis.
//
// [Hub.Subscribe] also queries source once in the background, since the log may lack a run that has just started. A
// final event of the workflow is held back until the answer arrives, for up to 5 s after the call, so that the end of
// an earlier run is not mistaken for the end of the new one.
//
// The events from source have [OriginSource] as Origin and no ID. They are delivered only if they are newer than the
// log, if they add information that no worker publishes, or if a workflow ended in another way than the log reports.
// During an outage they are also delivered if a task has changed between active statuses, such as RUNNING and PAUSED. A
// task that waits for a lock stays WAITING while it is requeued. If Redis is unavailable at the beginning, Subscribe
// uses source.
//
// A hub makes at most 100 queries a second for new subscriptions, and 20 for the others. So with many subscriptions, the
// queries for each become rarer.
//
// Subscriptions of a [Hub] to the same workflow id share the source that was given last. [Hub.Close]
// waits for source, which must return when its context ends.
func WithStatusSource(source StatusSource) SubscribeOption {
	return func(s *subscribeSettings) { s.source, s.choosesSource = source, true }
}

// WorkerSource is a [StatusSource] that also knows whether workers are polling. worker.NewStatusSource returns one.
//
// Programs do not need it: it is for the web UI and the CLI.
type WorkerSource interface {
	// QueueWithoutWorker returns a task queue for which the newest run of a workflow id waits and which no worker polls,
	// or "". It must be safe for concurrent use.
	QueueWithoutWorker(ctx context.Context, workflowID string) (string, error)
}

const (
	// outageSourceEvery is the time between two queries for a workflow while Redis is unavailable.
	outageSourceEvery = 2 * time.Second
	// reportedWithin is how soon a worker is expected to publish a status after Temporal has started an attempt.
	reportedWithin = 10 * time.Second
	// sourceTimeout limits one call of a source.
	sourceTimeout = 5 * time.Second
)

// answer is what a status source has reported for a workflow id.
type answer struct {
	states   []Event
	inOutage bool      // the log cannot be read
	askedAt  time.Time // when the query started
	lastID   int64     // the id of the last known log entry when the query started
}

// sighting returns the run that the answer reports as the newest. It returns the zero value if the answer has no
// RunCreated, which a program's own source may omit.
func (a answer) sighting() sighting {
	for _, ev := range a.states {
		if ev.OfWorkflow() && ev.RunID != "" && !ev.RunCreated.IsZero() {
			return sighting{state: &ev, at: a.askedAt, lastID: a.lastID}
		}
	}
	return sighting{}
}

// statesOfMissingRun returns the status "not found" for an open run that the source does not know. It returns nil if
// created is zero, because the run may then never have existed in Temporal.
func statesOfMissingRun(workflowID, runID string, created time.Time) []Event {
	if created.IsZero() {
		return nil
	}
	return []Event{{
		Kind: KindStatus, WorkflowID: workflowID, RunID: runID,
		Status: StatusRunning, Reason: reason.NotFound, Origin: OriginSource, Time: time.Now().UTC(),
	}}
}

// withoutTasks returns a source that reports only the run itself, which is cheaper. If source does not support that, it
// is returned unchanged.
func withoutTasks(source StatusSource) StatusSource {
	if runs, ok := source.(runSource); ok {
		return onlyRun{runs}
	}
	return source
}

// runSource is a status source that can report the state of a run without reading its history, as worker.StatusSource
// can.
type runSource interface {
	Run(ctx context.Context, workflowID string) (Event, error)
}

// onlyRun is a StatusSource that leaves out the tasks.
type onlyRun struct{ runSource }

func (s onlyRun) States(ctx context.Context, workflowID string) ([]Event, error) {
	run, err := s.Run(ctx, workflowID)
	return []Event{run}, err
}

// askForWorkers queries a source once for a task queue without a worker. It returns "" if the source is not a WorkerSource.
func askForWorkers(ctx context.Context, source StatusSource, workflowID string) (queue string, err error) {
	workers, ok := source.(WorkerSource)
	if !ok {
		return "", nil
	}
	return callSource(ctx, workers.QueueWithoutWorker, workflowID)
}

// callSource calls a method of a source within sourceTimeout. The method is the program's code, so a panic becomes an
// error.
func callSource[T any](ctx context.Context, method func(context.Context, string) (T, error), workflowID string) (result T, err error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the status source panicked (%T)", p)
		}
	}()
	return method(ctx, workflowID)
}

// reconcile corrects a task's state from the status source with the task's last published status, in the cases where
// Temporal knows less than the worker. inOutage means that the log cannot be read.
func reconcile(ev, published Event, inOutage bool) Event {
	isUnreported := ev.Status == StatusRunning && published.Status.Valid() && ev.Attempt > published.Attempt && !published.Final
	outageIsOver := ev.Status == StatusPaused && ev.Reason == reason.Redis && !inOutage
	mayBeRequeued := ev.Status == StatusPending || ev.Status == StatusRunning || ev.waitsForTurn() || outageIsOver
	switch {
	case ev.reportsUnknown() && published.Reason == reason.ResultPending:
		// The result will not come from the worker, so the worker's state does not matter.
		ev.Reason = ""
	case ev.reportsUnknown():
	case published.waitsForTurn() && mayBeRequeued: // keep WAITING across requeues; the worker publishes RUNNING when the wait is over
		ev.Status, ev.Reason, ev.Wait, ev.Time = published.Status, published.Reason, published.Wait, published.Time
	case isUnreported && !inOutage && time.Since(ev.Time) < reportedWithin:
		ev.Attempt, ev.Try, ev.Status, ev.Reason = published.Attempt, published.Try, published.Status, published.Reason
	case isUnreported && !inOutage: // Temporal may have sent the attempt in a poll response that was lost
		ev.Reason = reason.Unknown + "Temporal has started an attempt that no worker has reported"
	case published.Status.Failure() && scoreOf(&ev) == scoreOf(&published) && !ev.Final:
		// Prefer the failure that the worker published, because the text in Temporal's history may be encrypted.
		ev.Status, ev.Reason, ev.Time = published.Status, published.Reason, published.Time
	}
	return ev
}

// isNewer reports whether the state of a task from the source should be delivered, given the last
// delivered one. inOutage means that the log cannot be read.
func isNewer(ev, known *Event, inOutage bool) bool {
	score, knownScore := scoreOf(ev), scoreOf(known)
	switch {
	case ev.EndsWorkflow() && known.EndsWorkflow():
		return ev.Status != known.Status // Temporal knows how the workflow ended
	case ev.waitsForTurn() && known.waitsForTurn(): // the task was at most requeued, and is still waiting
		return false
	case score != knownScore:
		return score > knownScore
	case ev.Status.rank() != rankActive:
		return !ev.NextAttempt.IsZero() && !ev.NextAttempt.Equal(known.NextAttempt)
	case known.Origin == OriginSource:
		return ev.Status != known.Status || ev.Reason != known.Reason
	case ev.reportsUnknown(), ev.reportsFailingCode(): // no worker publishes these
		return true
	}
	// Both states are RUNNING, WAITING or PAUSED in the same attempt. The log is more accurate about these statuses, so
	// trust the source only during an outage. Even then, ignore RUNNING, which the source also reports for a task that
	// waits for a lock.
	return inOutage && ev.Status != known.Status && ev.Status != StatusRunning
}
