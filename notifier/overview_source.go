package notifier

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Nobody publishes that a workflow was terminated, that it timed out without a worker, or anything while Redis is away.
// So an Overview asks its status source about workflows that have been quiet.

const (
	// quietAfter is how long after its last event a workflow is quiet.
	quietAfter = 5 * time.Second
	// askAgainAfter is how long an answer is used while Redis answers.
	askAgainAfter = 30 * time.Second
	// questionsPerRound workflows are asked about in each round, one at a time.
	questionsPerRound, roundEvery = 5, 250 * time.Millisecond
	// lookedAtFor is how long the source is asked after a call of Summaries.
	lookedAtFor = time.Minute
)

// askSource asks the status source until the overview ends. It runs on a goroutine of its own, since the source may be slow.
func (o *Overview) askSource() {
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
		for _, w := range o.due(outage.Away) {
			o.ask(w, outage)
		}
	}
}

// due returns the workflows to ask about in this round: those whose last question or event is longest ago.
func (o *Overview) due(away bool) []*listed {
	quiet, again := quietAfter, askAgainAfter
	if away {
		quiet, again = 0, outageSourceEvery
	}
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	var due []*listed
	for _, w := range o.workflows {
		if w.ID == "" || w.Ended() || now.Sub(w.Updated) < quiet || now.Sub(w.asked) < again {
			continue
		}
		at, _ := slices.BinarySearchFunc(due, w, func(a, b *listed) int { return a.lastNews().Compare(b.lastNews()) })
		if at < questionsPerRound {
			due = slices.Insert(due, at, w)
			due = due[:min(len(due), questionsPerRound)]
		}
	}
	return due
}

func (w *listed) lastNews() time.Time {
	if w.asked.IsZero() {
		return w.Updated
	}
	return w.asked
}

// ask asks about a workflow, and applies the answer unless an event has come meanwhile.
func (o *Overview) ask(w *listed, outage Outage) {
	asked := time.Now()
	o.mu.Lock()
	id := w.ID
	w.asked = asked
	o.mu.Unlock()

	source, ctx := o.options.StatusSource, o.ctx
	if outage.Away { // the tasks matter, too
		ctx = context.WithValue(ctx, awayKey{}, outage.Since)
	} else if runs, ok := source.(runSource); ok {
		source = onlyRun{runs}
	}
	states, err := askSource(ctx, source, id)
	if err != nil {
		o.hub.tel.Log.Debug("the status source did not answer, asking again", "op", "subscribe", "family", family, "error", err)
		return
	}
	queue, _ := askForWorkers(ctx, o.options.StatusSource, id) // without an answer, nothing is claimed

	o.change(func() (news []Event) {
		if o.workflows[id] != w || !w.asked.Equal(asked) {
			return nil
		}
		for _, ev := range states {
			known := w.eventOf(&ev)
			if !w.hasForgotten(&ev) && (known.Status == "" || isNewer(&ev, &known, outage.Away)) {
				news = append(news, w.take(ev)...)
			}
		}
		if !w.Ended() && w.QueueWithoutWorker != queue {
			w.QueueWithoutWorker = queue
			w.summary = nil
		}
		return news
	})
}

// runSource is a status source that can tell the state of a run without reading its history, as that of Temporal can.
type runSource interface {
	Run(ctx context.Context, workflowID string) (Event, error)
}

// onlyRun is a StatusSource that leaves out the tasks.
type onlyRun struct{ runSource }

func (s onlyRun) States(ctx context.Context, workflowID string) ([]Event, error) {
	run, err := s.Run(ctx, workflowID)
	return []Event{run}, err
}

// WorkerSource is a StatusSource that also knows whether workers are there. That of worker.NewStatusSource is one.
type WorkerSource interface {
	// QueueWithoutWorker returns a task queue for which the newest run of a workflow id waits and which no worker polls,
	// or "". It must be safe for concurrent use.
	QueueWithoutWorker(ctx context.Context, workflowID string) (string, error)
}

// WatchWorkers asks source every 5 s for the value of Run.QueueWithoutWorker, until ctx ends. The channel is never closed,
// and gets nothing if source is nil or no WorkerSource.
func WatchWorkers(ctx context.Context, source StatusSource, workflowID string) <-chan string {
	if _, ok := source.(WorkerSource); !ok {
		return nil
	}
	queues := make(chan string)
	go func() {
		again := time.NewTicker(quietAfter)
		defer again.Stop()
		for {
			queue, _ := askForWorkers(ctx, source, workflowID) // without an answer, nothing is claimed
			select {
			case queues <- queue:
			case <-ctx.Done():
				return
			}
			select {
			case <-again.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return queues
}

// askForWorkers asks a source once, if it is a WorkerSource. It returns an error if that, which is code of the host, panics.
func askForWorkers(ctx context.Context, source StatusSource, workflowID string) (queue string, err error) {
	workers, ok := source.(WorkerSource)
	if !ok {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the status source panicked (%T)", p)
		}
	}()
	return workers.QueueWithoutWorker(ctx, workflowID)
}
