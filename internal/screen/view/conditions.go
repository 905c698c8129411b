package view

import (
	"cmp"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/bridge/usage"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/notifier"
)

// queuedAfter is how long a task has to be pending before screens show it as waiting for the limit of its task queue.
const queuedAfter = time.Second

// Conditions explain the waits of tasks with facts that are not in the events: an outage of Redis, and the state of the
// limits. For example, no worker has seen a task that is still in its task queue, so no event can name its limit. The
// zero value has no outage and no limits.
type Conditions struct {
	Outage notifier.Outage
	// Limits returns the limits. It is called only for tasks that wait. It may be nil.
	Limits func() Reading
	// Causes caches the causes of errors, for a screen that groups the same tasks repeatedly. It may be nil.
	Causes Causes
}

// Task returns the state to show for a task.
func (c Conditions) Task(state notifier.State) notifier.State {
	if c.Outage.Away {
		if state.Status == notifier.StatusPending && c.Limits != nil && c.Limits().limitedQueues[state.Event().TaskQueue] {
			state.Status, state.Reason = notifier.StatusPaused, reason.Redis
		}
		return state.DuringOutage()
	}
	use := usage.Use{Since: state.Since}
	switch {
	case state.Status == notifier.StatusPending:
		use.Key = usage.Key{Role: usage.Queued, Name: state.Event().TaskQueue}
	case state.Status == notifier.StatusWaiting && state.Wait != nil && state.Wait.Places > 0:
		use.Key = usage.Key{Role: usage.WaitsForLimit, Name: state.Wait.Lock}
	}
	if limit := c.limitOf(use); limit != nil {
		return behind(limit, state)
	}
	return state
}

// Workflow returns the summary to show for a workflow.
func (c Conditions) Workflow(w *notifier.Summary) *notifier.Summary {
	if c.Outage.Away {
		return c.duringOutage(w.DuringOutage())
	}
	blocker := c.Blocker(w)
	if blocker.Limit == nil {
		return w
	}
	shown := *w
	if blocker.Limit.Cause() == NoWorkers {
		shown.QueueWithoutWorker = blocker.Limit.Name
		return &shown
	}
	if w.QueueWithoutWorker == blocker.Limit.Name { // its workers are not missing; the limit keeps them from polling
		shown.QueueWithoutWorker = ""
	}
	if status := WorkflowStatus(&shown); status == Failing || status == Unknown || status == notifier.StatusPaused {
		return &shown
	}
	if AccountOf(w.TaskState) != "" && !blocker.Limit.IsStopped(time.Now()) {
		// The limit is full only because the provider is slow, so keep showing the wait for the provider.
		return &shown
	}
	shown.Task = blocker.first.Task
	if blocker.tasks > 1 {
		shown.Task = Count(blocker.tasks, "task")
	}
	shown.TaskState = behind(blocker.Limit, notifier.State{Since: blocker.first.Since})
	return &shown
}

// duringOutage explains a task queue that nobody polls while Redis is unavailable. The workers of a queue limit get no
// permits then, and so do not poll.
func (c Conditions) duringOutage(w *notifier.Summary) *notifier.Summary {
	isOfActivity := w.QueueWithoutWorker != "" && w.Task != "" && !w.Ended()
	if !isOfActivity || c.Limits == nil {
		return w
	}
	shown := *w
	shown.QueueWithoutWorker = ""
	shown.TaskState = notifier.State{Status: notifier.StatusPaused, Reason: reason.Redis, Since: w.TaskState.Since}
	switch reading := c.Limits(); {
	case reading.limitedQueues[w.QueueWithoutWorker]:
		return &shown
	case reading.limitedQueues == nil && (reading.Failed || reading.At.IsZero()): // it is unknown whether the queue has a limit
		shown.TaskState.Reason = "Redis, or for a worker of the task queue " + w.QueueWithoutWorker
		return &shown
	}
	return w
}

// Blocker is the limit for which most tasks of a workflow wait. The zero value is none.
type Blocker struct {
	Limit *Limit
	tasks int
	first usage.Use
}

// Blocker returns the limit that explains the wait of a workflow.
func (c Conditions) Blocker(w *notifier.Summary) (most Blocker) {
	uses := usage.Of(w)
	if len(uses) == 0 && w.QueueWithoutWorker != "" && w.Task != "" { // the events of version 0.5.0 name no task queue
		uses = []usage.Use{{Role: usage.Queued, Name: w.QueueWithoutWorker, Task: w.Task, Since: w.TaskState.Since}}
	}
	var byID map[limits.ID]Blocker
	for _, use := range uses {
		limit := c.limitOf(use)
		if limit == nil {
			continue
		}
		if byID == nil {
			byID = make(map[limits.ID]Blocker)
		}
		b := byID[limit.ID]
		if b.tasks++; b.Limit == nil || use.Since.Before(b.first.Since) {
			b.Limit, b.first = limit, use
		}
		byID[limit.ID] = b
		if b.tasks > most.tasks {
			most = b
		}
	}
	return most
}

// limitOf returns the limit that explains a task's wait better than its event does, or nil.
func (c Conditions) limitOf(use usage.Use) *Limit {
	waits := use.Role == usage.WaitsForLimit || (use.Role == usage.Queued && time.Since(use.Since) >= queuedAfter)
	if !waits || use.Name == "" || c.Limits == nil || c.Outage.Away {
		return nil
	}
	byID := c.Limits().byID
	queue := byID[limits.ID{Kind: limits.Queue, Name: use.Name}]
	if use.Role == usage.Queued {
		if queue == nil || len(queue.Workers) == 0 && queue.Cause() != NoWorkers { // no worker obeys the limit
			return nil
		}
		return queue.WithQueued(1, 0)
	}
	// An event does not say whether it means a limit of WithLimit or a queue limit, so try both.
	limit := cmp.Or(byID[limits.ID{Kind: limits.Named, Name: use.Name}], queue)
	if limit == nil || limit.Kind == limits.Named && limit.Reason == limits.Open {
		return nil
	}
	return limit
}

// AccountOf returns the provider's account for which a task waits, or "".
func AccountOf(state notifier.State) string {
	if state.Status != notifier.StatusWaiting || state.Wait == nil {
		return ""
	}
	return state.Wait.Account
}

// IsBehindLimit reports whether Conditions.Task has marked a state as waiting for a limit.
func IsBehindLimit(state notifier.State) bool {
	return state.Status == notifier.StatusWaiting && state.Wait != nil && strings.HasPrefix(state.Reason, reason.Limit)
}

// behind returns the state of a task that waits for a limit.
func behind(limit *Limit, state notifier.State) notifier.State {
	if limit.Cause() == NoWorkers {
		state.Status, state.Wait = notifier.StatusPending, nil
		state.Reason = (&notifier.Run{QueueWithoutWorker: limit.Name}).Note().Text
		return state
	}
	state.Status = notifier.StatusWaiting
	state.Reason = reason.Limit + limit.Name + " (" + limit.Why(time.Now()) + ")"
	state.Wait = &notifier.Wait{Lock: limit.Name}
	return state
}
