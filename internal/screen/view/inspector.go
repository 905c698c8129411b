package view

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/internal/querypace"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	// inspectEvery is the shortest time between two inspections of a workflow, and inspectTimeout bounds one.
	inspectEvery   = 5 * time.Second
	inspectTimeout = 5 * time.Second
	// inspectionsPerSecond bounds the inspections of all workflows. With more than 50 open ones, each is inspected less often.
	inspectionsPerSecond = 10
	// inspectionWait is how long Latest waits for an inspection. A query blocks while no worker responds.
	inspectionWait = time.Second
	// inspectionTTL is how long an inspection is used if no other can be made.
	inspectionTTL = time.Minute
	// maxReasonBytes is the limit of notifier.Event.Reason.
	maxReasonBytes = 1024
)

// Inspection has the facts about a workflow that no event reports. The zero value means that none is known.
type Inspection struct {
	// Run is the state of the newest run according to Temporal.
	Run notifier.Event
	// Details is what that run has set with workflow.SetCurrentDetails.
	Details            string
	QueueWithoutWorker string

	queueCheckedAt time.Time
}

// MarkQueue sets the QueueWithoutWorker of a workflow, unless it has got the same result with the inspection before. An
// event may have shown since then that a worker is back.
func (i Inspection) MarkQueue(w *notifier.Workflow, before Inspection) {
	if i.QueueWithoutWorker != before.QueueWithoutWorker || !i.queueCheckedAt.Equal(before.queueCheckedAt) {
		w.QueueWithoutWorker = i.QueueWithoutWorker
	}
}

// DetailsOf returns the details to show for a workflow. They may be about an earlier state than its events.
func (i Inspection) DetailsOf(w *notifier.Workflow) string {
	if w.Ended() || w.RunID != i.Run.RunID {
		return ""
	}
	return i.Details
}

// detailsSource is a status source that knows the details of workflows, as worker.StatusSource does.
type detailsSource interface {
	Details(ctx context.Context, workflowID string) (run notifier.Event, text string, err error)
}

// Inspector queries a status source about the workflows that somebody has opened, and shares the results. It is safe for
// concurrent use.
type Inspector struct {
	workers notifier.WorkerSource // may be nil
	details detailsSource         // may be nil
	queue   *querypace.Queue

	mu       sync.Mutex
	byID     map[string]*inspected
	prunedAt time.Time
}

// inspected is the last inspection of a workflow. Inspector.mu guards it.
type inspected struct {
	Inspection
	started  time.Time
	inFlight bool
	waitOver <-chan struct{} // closed when the inspection has ended, or after inspectionWait
}

// NewInspector returns an Inspector. source may be nil. isThrottled reports whether Temporal is at its rate limit.
func NewInspector(source notifier.StatusSource, isThrottled func() bool) *Inspector {
	if tracked, ok := source.(*TrackedSource); ok { // that no worker responds is no failure of Temporal
		source = tracked.TemporalSource
	}
	i := &Inspector{queue: querypace.New(inspectionsPerSecond, isThrottled), byID: make(map[string]*inspected)}
	i.workers, _ = source.(notifier.WorkerSource)
	i.details, _ = source.(detailsSource)
	return i
}

// Latest returns the last inspection of a workflow. If a new one is due and within the bounds, Latest starts it, and
// waits briefly for it.
func (i *Inspector) Latest(ctx context.Context, workflowID string) Inspection {
	last, waitOver := i.refresh(workflowID)
	if last == nil {
		return Inspection{}
	}
	select {
	case <-waitOver:
	case <-ctx.Done():
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return last.Inspection
}

// Watch sends the result of Latest each second until ctx ends. The channel is never closed.
func (i *Inspector) Watch(ctx context.Context, workflowID string) <-chan Inspection {
	if i.workers == nil && i.details == nil {
		return nil
	}
	workflowID = strings.Clone(workflowID) // the goroutine outlives this call
	inspections := make(chan Inspection)
	go func() {
		for again := time.Tick(time.Second); ; {
			select {
			case inspections <- i.Latest(ctx, workflowID):
			case <-ctx.Done():
				return
			}
			select {
			case <-again:
			case <-ctx.Done():
				return
			}
		}
	}()
	return inspections
}

// refresh starts an inspection if one is due. last is nil if the workflow has none.
func (i *Inspector) refresh(workflowID string) (last *inspected, waitOver <-chan struct{}) {
	if i.workers == nil && i.details == nil {
		return nil, nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if time.Since(i.prunedAt) > inspectEvery {
		i.prunedAt = time.Now()
		maps.DeleteFunc(i.byID, func(_ string, old *inspected) bool { return time.Since(old.started) > inspectionTTL })
	}
	last = i.byID[workflowID]
	if last != nil && (last.inFlight || time.Since(last.started) < inspectEvery) {
		return last, last.waitOver
	}
	done, ok := i.queue.Try()
	switch {
	case !ok && last == nil:
		return nil, nil
	case !ok:
		return last, last.waitOver
	}

	workflowID = strings.Clone(workflowID)
	if last == nil {
		last = new(inspected)
		i.byID[workflowID] = last
	}
	wait, endWait := context.WithTimeout(context.Background(), inspectionWait)
	last.started, last.inFlight, last.waitOver = time.Now(), true, wait.Done()
	go func() {
		defer endWait()
		defer done()
		i.inspect(workflowID, last)
	}()
	return last, last.waitOver
}

// inspect queries the source. It stores each result immediately, because the query for the details blocks just when a
// missing worker is worth reporting. A query that fails leaves its facts unknown.
func (i *Inspector) inspect(workflowID string, into *inspected) {
	ctx, cancel := context.WithTimeout(context.Background(), inspectTimeout)
	defer cancel()
	var run notifier.Event
	var details string
	defer func() {
		_ = recover() // the source may be the program's code
		i.mu.Lock()
		defer i.mu.Unlock()
		into.Run, into.Details, into.inFlight = run, details, false
	}()

	if i.workers != nil {
		queue, _ := i.workers.QueueWithoutWorker(ctx, workflowID)
		i.mu.Lock()
		into.QueueWithoutWorker, into.queueCheckedAt = queue, time.Now()
		i.mu.Unlock()
	}
	if i.details == nil {
		return
	}
	if state, text, err := i.details.Details(ctx, workflowID); err == nil {
		run, details = state, text
		run.Kind, run.WorkflowID, run.Origin = notifier.KindStatus, workflowID, notifier.OriginSource
		run.Reason = excerpt.Line(run.Reason, maxReasonBytes)
	}
}
