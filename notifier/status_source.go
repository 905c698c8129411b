package notifier

import (
	"context"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// StatusSource returns the status of workflows and tasks from another place than Redis.
// worker.NewStatusSource returns one that asks Temporal. It lets a subscription report changes that
// were never published (a terminated workflow, a worker that was killed), and continue during an
// outage of Redis. See WithStatusSource.
type StatusSource interface {
	// States returns one event for the newest run of a workflow id and one for each known task of
	// it, or none if the workflow id is unknown. It sets RunID, WorkflowType, Started, TaskID,
	// Call, ActivityID, ActivityType, Attempt, Status, Reason, Final and Time; other fields are
	// ignored. ctx has a deadline; AwaySince(ctx) says whether Redis is unavailable. States must be safe for
	// concurrent use.
	States(ctx context.Context, workflowID string) ([]Event, error)
}

type awayKey struct{}

// AwaySince returns since when the subscription that calls a StatusSource cannot reach Redis, or the
// zero time if it can. ctx is the context of StatusSource.States.
func AwaySince(ctx context.Context) time.Time {
	since, _ := ctx.Value(awayKey{}).(time.Time)
	return since
}

// OriginSource is the Event.Origin of events from a StatusSource.
const OriginSource = "temporal"

// WithStatusSource makes the subscription ask source when no events come for
// SubscriberOptions.StatusEvery, and during an outage of Redis.
//
// The events from source have OriginSource as Origin and no ID. They are delivered only if they are
// newer than the log, or if a workflow ended in another way than the log says; during an outage
// also if a task has changed between active statuses, such as RUNNING and PAUSED. If Redis is
// unavailable at the beginning, Subscribe uses source.
//
// Subscriptions of a Hub to the same workflow id share the source that was given last. Hub.Close
// waits for source, which must return when its context ends.
func WithStatusSource(source StatusSource) SubscribeOption {
	return func(s *subscribeSettings) { s.source = source }
}

const (
	// maxSourceFactor limits the time between two questions to a source without news, as a
	// multiple of StatusEvery.
	maxSourceFactor = 12
	// outageSourceEvery is the time between two questions while Redis is unavailable or the source
	// fails, unless StatusEvery is shorter.
	outageSourceEvery = 2 * time.Second
	// sourceTimeout limits one call of StatusSource.States.
	sourceTimeout = 5 * time.Second
)

// pollSource asks the status source when there are no events, and at once when an outage begins. It runs on a
// goroutine of its own, since the source may be slow.
func (r *reader) pollSource() {
	every := r.hub.options.StatusEvery
	pause := every // between two questions
	due := time.After(pause)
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
		case <-r.news:
			if !away {
				pause = every
				due = time.After(pause)
			}
		case <-due:
			err := r.postAnswer()
			if away || err != nil {
				pause = min(every, outageSourceEvery)
			} else {
				pause = min(2*pause, maxSourceFactor*every)
			}
			due = time.After(pause)
		}
	}
}

// postAnswer asks the status source once, and posts its answer to the reader.
func (r *reader) postAnswer() error {
	r.mu.Lock()
	source := r.source
	r.mu.Unlock()
	ctx := context.WithValue(r.ctx, awayKey{}, r.bus.LostSince())
	states, err := askSource(ctx, source, r.workflowID)
	if err != nil {
		r.hub.tel.Log.Debug("the status source did not answer, asking again", "op", "subscribe", "family", family, "error", err)
		return err
	}
	r.post(func(m *mail) {
		m.answered = true
		m.answer = states
	})
	return nil
}

// askSource calls a source once. It returns an error if the source, which is code of the host, panics.
func askSource(ctx context.Context, source StatusSource, workflowID string) (states []Event, err error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the status source panicked (%T)", p)
		}
	}()
	said, err := source.States(ctx, workflowID)
	for _, ev := range said {
		if !ev.Status.Valid() {
			continue
		}
		clearOnArrival(&ev)
		ev.Kind = KindStatus
		ev.WorkflowID = workflowID
		ev.Origin = OriginSource
		ev.Previous = ""
		ev.Reason = excerpt.Line(ev.Reason, maxFieldBytes)
		states = append(states, ev)
	}
	return states, err
}

// told is a state from the source that a subscription was told.
type told struct {
	event    Event
	loggedAt time.Time // of the task's last status in the log then; another one replaces the state
}

// tell queues the states of the source that are news for the subscription. tasks holds the last statuses in the log,
// and away says that it cannot be read. It reports whether there were any, or may be.
func (s *Subscription) tell(states []Event, tasks map[string]Event, away bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.behind && !away {
		return true // the next answer comes after the events from the log
	}
	if !s.started {
		tasks = nil // it does not know them
	}
	var news []Event
	for _, ev := range states {
		key := ev.TaskKey()
		known, isKnown := tasks[key]
		loggedAt := known.Time
		if earlier, wasTold := s.told[key]; wasTold && earlier.loggedAt.Equal(loggedAt) {
			known, isKnown = earlier.event, true
		}
		if !isKnown || isNewer(&ev, &known, away) {
			ev.Previous = known.Status
			s.told[key] = told{event: ev, loggedAt: loggedAt}
			news = append(news, ev)
		}
	}
	if len(news) > 0 || !s.started {
		s.add(news)
	}
	return len(news) > 0
}

// isNewer reports whether the state of a task from the source should be delivered, given the last
// delivered one. away says that the log cannot be read.
func isNewer(ev, known *Event, away bool) bool {
	score, knownScore := scoreOf(ev), scoreOf(known)
	switch {
	case ev.EndsWorkflow() && known.EndsWorkflow():
		return ev.Status != known.Status // Temporal knows how the workflow ended
	case score != knownScore:
		return score > knownScore
	case ev.Status == known.Status || ev.Status.Rank() != rankActive:
		return false
	case known.Origin == OriginSource:
		return true
	}
	return away && ev.Status != StatusRunning // the source also returns RUNNING for a task that waits for a lock
}
