package notifier

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Nobody publishes that a workflow was terminated, that it timed out without a worker, or anything while Redis is unavailable.
// So an Overview queries its status source for workflows that have been quiet.

const (
	// quietAfter is how long after its last event a workflow is quiet.
	quietAfter = 5 * time.Second
	// askAgainAfter is how long a response is used while Redis is available.
	askAgainAfter = 30 * time.Second
	// queriesPerRound is the number of workflows that one round queries concurrently.
	queriesPerRound = 5
	// roundEvery is the time between two rounds.
	roundEvery = 250 * time.Millisecond
	// lookedAtFor is how long the source is queried after a call of Summaries.
	lookedAtFor = time.Minute
)

// pollSource queries the status source until the overview ends. It runs on a goroutine of its own, since the source may be slow.
func (o *Overview) pollSource() {
	rounds := time.NewTicker(roundEvery)
	defer rounds.Stop()
	for {
		select {
		case <-o.ctx.Done():
			return
		case <-rounds.C:
		}
		lookedAt := time.Unix(o.lookedAt.Load(), 0)
		if o.options.OnEvent == nil && time.Since(lookedAt) > lookedAtFor {
			continue
		}
		outage := o.Outage()
		var round sync.WaitGroup
		for _, w := range o.due(outage) {
			round.Go(func() { o.ask(w, outage) })
		}
		round.Wait()
	}
}

// due returns the workflows to query in this round: those whose last query or event is longest ago.
func (o *Overview) due(outage Outage) []*listedWorkflow {
	now := time.Now()

	o.mu.Lock()
	defer o.mu.Unlock()
	var due []*listedWorkflow // sorted by lastNews
	for _, w := range o.workflows {
		if w.ID == "" || w.Ended() || !w.isDue(now, outage) {
			continue
		}
		at, _ := slices.BinarySearchFunc(due, w, func(a, b *listedWorkflow) int { return a.lastNews().Compare(b.lastNews()) })
		if at < queriesPerRound {
			due = slices.Insert(due, at, w)
			due = due[:min(len(due), queriesPerRound)]
		}
	}
	return due
}

// isDue reports whether the source should be queried about a workflow that has not ended.
func (w *listedWorkflow) isDue(now time.Time, outage Outage) bool {
	hasNews := w.askedAt != w.at.id
	quiet := now.Sub(w.Updated) >= quietAfter
	switch {
	case outage.Away:
		return hasNews || now.Sub(w.asked) >= outageSourceEvery
	case quiet && hasNews:
		return true
	case now.Sub(w.asked) < askAgainAfter:
		return false
	}
	return quiet || w.hasFailingCode() || w.hasDoubtfulTask(now)
}

// hasDoubtfulTask reports whether Temporal may know more of a task than its events: the time of its next attempt, or
// that no worker has it.
func (w *listedWorkflow) hasDoubtfulTask(now time.Time) bool {
	return slices.ContainsFunc(w.Tasks, func(task *Task) bool {
		isOld := !task.Status.Terminal() && now.Sub(task.Since) >= longWait
		return !task.Done() && (isOld || task.Status.Failure())
	})
}

func (w *listedWorkflow) lastNews() time.Time {
	if w.Updated.After(w.asked) {
		return w.Updated
	}
	return w.asked
}

// ask queries the source for a workflow, and applies the response unless an event has come meanwhile.
func (o *Overview) ask(w *listedWorkflow, outage Outage) {
	o.mu.Lock()
	id := w.ID
	w.asked = time.Now()
	w.askedAt = w.at.id
	needsTasks := w.hasDoubtfulTask(w.asked)
	o.mu.Unlock()

	ctx := o.ctx
	source := o.options.StatusSource
	if outage.Away { // no task can publish, so the source has to report the tasks, too
		ctx = context.WithValue(ctx, awayKey{}, outage.Since)
	} else if runs, ok := source.(runSource); ok && !needsTasks {
		source = onlyRun{runs}
	}
	states, err := o.hub.askForStates(ctx, source, id)
	if err != nil {
		return
	}
	queue, _ := askForWorkers(ctx, o.options.StatusSource, id) // "" if it fails

	o.change(func() []Event {
		outdated := o.workflows[id] != w || w.askedAt != w.at.id
		if outdated {
			return nil
		}
		news := w.takeAnswer(answer{states: states, away: outage.Away})
		if !w.Ended() && w.QueueWithoutWorker != queue {
			w.QueueWithoutWorker = queue
			w.summary = nil
		}
		return news
	})
}

// takeAnswer applies the states of an answer that are news, and returns them.
func (w *listedWorkflow) takeAnswer(a answer) (news []Event) {
	for _, ev := range a.states {
		if w.hasForgotten(&ev) {
			continue
		}
		state := w.stateOf(&ev)
		if state.published != nil {
			ev = reconcile(ev, *state.published, a.away)
		}
		known := state.Event()
		if known.Status == "" || isNewer(&ev, &known, a.away) {
			news = append(news, w.take(ev)...)
		}
	}
	return news
}

// runSource is a status source that can report the state of a run without reading its history, as that of Temporal can.
type runSource interface {
	Run(ctx context.Context, workflowID string) (Event, error)
}

// onlyRun is a StatusSource that leaves out the tasks.
type onlyRun struct{ runSource }

func (s onlyRun) States(ctx context.Context, workflowID string) ([]Event, error) {
	run, err := s.Run(ctx, workflowID)
	return []Event{run}, err
}
