package main

import (
	"cmp"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/notifier"
)

// observations holds the data for the report that is collected while the workflows run.
type observations struct {
	latencies       []time.Duration // the delays of the events before the outage
	metricsBefore   metrics         // the workers' metrics just before the outage
	paused, retried set             // the tasks that were paused, and the tasks that were retried
	// scheduledLate has the tasks that were scheduled after Redis was killed, so that no worker had read their configs.
	scheduledLate set
}

type set map[string]bool

// watcher shows status events, and collects observations. It is safe for concurrent use.
type watcher struct {
	halfway  chan struct{} // closed when half of the tasks have ended
	allEnded chan struct{} // closed when all workflows have ended

	mu                         sync.Mutex
	screen                     *screen.Screen // nil after finish
	tasks                      int            // the number of tasks in all workflows
	endedTasks, endedWorkflows set
	killed                     time.Time // zero before the outage
	seen                       observations
}

func newWatcher(s *screen.Screen, tasks int) *watcher {
	return &watcher{
		halfway: make(chan struct{}), allEnded: make(chan struct{}),
		screen: s, tasks: tasks, endedTasks: set{}, endedWorkflows: set{},
		seen: observations{paused: set{}, retried: set{}, scheduledLate: set{}},
	}
}

func (w *watcher) note(ev notifier.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.screen == nil || ev.Kind != notifier.KindStatus {
		return
	}
	if w.killed.IsZero() && ev.Origin != notifier.OriginSource {
		w.seen.latencies = append(w.seen.latencies, time.Since(ev.Time))
	}
	if ev.OfWorkflow() {
		w.noteWorkflow(ev)
	} else {
		w.noteTask(ev)
	}
}

func (w *watcher) noteWorkflow(ev notifier.Event) {
	// If the output is a pipe, print only the events of workflows. The events of tasks would add hundreds of lines.
	if !w.screen.IsTable() {
		_ = w.screen.Draw(ev) // the checks do not depend on the screen
	}
	if ev.EndsWorkflow() && !w.endedWorkflows[ev.WorkflowID] {
		w.endedWorkflows[ev.WorkflowID] = true
		if len(w.endedWorkflows) == workflows {
			close(w.allEnded)
		}
	}
}

func (w *watcher) noteTask(ev notifier.Event) {
	if ev.ActivityType != "RunTask" {
		return
	}
	task := ev.WorkflowID + "/" + ev.TaskID
	isAfterKill := !w.killed.IsZero() && ev.Time.After(w.killed)
	switch {
	case ev.Status == notifier.StatusPaused:
		w.seen.paused[task] = true
	case ev.Status == notifier.StatusRunning && cmp.Or(ev.Try, ev.Attempt) > 1:
		w.seen.retried[task] = true
	case ev.Status == notifier.StatusPending && ev.Attempt == 0 && isAfterKill:
		w.seen.scheduledLate[task] = true
	case ev.Final && !w.endedTasks[task]:
		w.endedTasks[task] = true
		if len(w.endedTasks) == w.tasks/2 {
			close(w.halfway)
		}
	}
}

func (w *watcher) noteOutage(before metrics) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.killed = time.Now()
	w.seen.metricsBefore = before
}

func (w *watcher) refresh(overview *notifier.Overview) {
	summaries, outage := overview.Summaries(), overview.Outage()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.screen.SetWorkflows(summaries)
	_ = w.screen.Refresh(outage, nil) // the checks do not depend on the screen
}

// finish makes the watcher ignore further events.
func (w *watcher) finish() observations {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.screen = nil
	return w.seen
}
