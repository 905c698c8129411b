package notifier

import (
	"context"
	"time"
)

// This file decides when a reader queries its status source, and which states of the answer a subscription gets.

// The longest times between two queries to a source, as multiples of StatusEvery.
const (
	maxSourceFactor  = 12 // while there is no news
	busySourceFactor = 6  // while events come: they do not cover the tasks of a worker that has stopped
)

// pollSource queries the status source when there are no events, and immediately when an outage begins. It runs on a
// goroutine of its own, since the source may be slow.
func (r *reader) pollSource() {
	every := r.hub.options.StatusEvery
	pause := every // between two queries
	due := time.After(pause)
	busy := time.NewTicker(busySourceFactor * every)
	defer busy.Stop()
	wasAway := false
	for {
		changed, failure := r.state()
		away := failure != nil
		switch {
		case away && !wasAway:
			due = time.After(0)
		case !away && wasAway:
			pause = every
			due = time.After(pause)
		}
		wasAway = away

		select {
		case <-r.ctx.Done():
			return
		case <-changed:
		case <-r.stale:
			due = time.After(0)
		case <-r.news:
			if away {
				continue
			}
			pause = every
			select {
			case <-busy.C:
				_ = r.postAnswer() // the next query follows soon
			default:
			}
			due = time.After(pause)
		case <-due:
			err := r.postAnswer()
			busy.Reset(busySourceFactor * every)
			if away || err != nil {
				pause = min(every, outageSourceEvery)
			} else {
				pause = min(2*pause, maxSourceFactor*every)
			}
			due = time.After(pause)
		}
	}
}

// queryIfStale has the source queried now if the last event in the log is older than StatusEvery. A new subscription would
// otherwise show a terminated workflow as running for that long.
func (r *reader) queryIfStale() {
	var last time.Time
	for _, ev := range r.tracker.tasks {
		if ev.Time.After(last) {
			last = ev.Time
		}
	}
	if !last.IsZero() && time.Since(last) > r.hub.options.StatusEvery {
		select {
		case <-r.news: // it is about the events that the subscription began with
		default:
		}
		signal(r.stale)
	}
}

// postAnswer queries the status source once, and posts its answer to the reader.
func (r *reader) postAnswer() error {
	r.mu.Lock()
	source := r.source
	r.mu.Unlock()

	ctx := context.WithValue(r.ctx, awayKey{}, r.bus.LostSince())
	states, err := r.hub.askForStates(ctx, source, r.workflowID)
	if err != nil {
		return err
	}
	r.post(func(m *mail) {
		m.answered = true
		m.answer = states
	})
	return nil
}

// answer is what a status source has reported for a workflow id.
type answer struct {
	states []Event
	away   bool // the reader cannot read the log
}

// deliverAnswer hands an answer to the subscriptions.
func (r *reader) deliverAnswer(a answer) {
	r.answer = a.states
	r.each(func(s *Subscription) {
		askSoon := s.tell(a, r.tracker.tasks)
		if askSoon {
			signal(r.news)
		}
	})
}

// told is a state from the source that a subscription has queued. It counts as the task's state until the log has
// another status of the task.
type told struct {
	event    Event
	loggedAt time.Time // Event.Time of the task's last status in the log at that moment
}

// tell queues the states of an answer that are news for the subscription. logged holds the last status of each task in
// the log. askSoon means that there was news, or that the subscription needs another answer.
func (s *Subscription) tell(a answer, logged map[string]Event) (askSoon bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.behind && !a.away {
		return true // the events from the log must come first
	}
	if !s.started {
		logged = nil // it has got none of them
	}

	var news []Event
	for _, ev := range a.states {
		key := ev.TaskKey()
		known, isKnown := logged[key]
		loggedAt := known.Time
		ev = reconcile(ev, known, a.away)
		earlier, wasTold := s.told[key]
		if wasTold && earlier.loggedAt.Equal(loggedAt) {
			known = earlier.event
			isKnown = true
		}
		if isKnown && !isNewer(&ev, &known, a.away) {
			continue
		}
		ev.Previous = known.Status
		s.told[key] = told{event: ev, loggedAt: loggedAt}
		news = append(news, ev)
	}

	if len(news) > 0 || !s.started { // during an outage, even an empty answer lets Subscribe return
		s.add(news)
	}
	return len(news) > 0
}
