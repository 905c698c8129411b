package notifier

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// fakeSource is a StatusSource whose states the test sets.
type fakeSource struct {
	mu     sync.Mutex
	states []Event
	err    error
	panics bool
	polls  int
}

func (f *fakeSource) States(context.Context, string) ([]Event, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.polls++
	if f.panics {
		panic("secret")
	}
	return append([]Event(nil), f.states...), f.err
}

func (f *fakeSource) set(states ...Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.states = states
	f.err = nil
	f.panics = false
}

func (f *fakeSource) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.polls
}

// awaitPolls waits until the hub has polled the source twice more.
func (f *fakeSource) awaitPolls(t *testing.T) {
	t.Helper()
	before := f.count()
	testinfra.Eventually(t, "the hub polls the source", func() bool { return f.count() > before+1 })
}

func TestStatusSource_reports_changes_that_were_not_published(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, status("w", "", 0, StatusRunning), status("w", "a", 1, StatusRunning))
	mustFlush(t, p)
	h := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond})
	source := new(fakeSource)
	s := mustSubscribe(t, h, "w", WithStatusSource(source))
	receive(t, s, 2) // the states in the log

	source.set(status("w", "", 0, StatusRunning), status("w", "a", 1, StatusWaiting), status("w", "a", 0, StatusPending))
	source.awaitPolls(t)
	wantNoEvent(t, s) // the log has the same or newer states

	source.set(final("w", "", StatusFailed), final("w", "a", StatusTimedOut))
	for _, want := range []string{"a TIMED_OUT", " FAILED"} {
		ev := nextOf(t, s)
		if ev.TaskID+" "+string(ev.Status) != want || ev.Origin != OriginSource || ev.ID != 0 || ev.Previous != StatusRunning || !ev.Final {
			t.Errorf("got %+v; want %q of the source", ev, want)
		}
	}
	source.awaitPolls(t)
	wantNoEvent(t, s) // each change is reported once

	late := mustSubscribe(t, h, "w", WithStatusSource(source))
	receive(t, late, 2) // the states in the log
	if a, b := nextOf(t, late), nextOf(t, late); a.Status != StatusTimedOut || b.Status != StatusFailed {
		t.Errorf("a later subscription: got %v and %v; want TIMED_OUT and FAILED", a.Status, b.Status)
	}

	mustPublish(t, p, final("w", "", StatusFailed)) // from the buffer of a publisher
	if ev := nextOf(t, s); ev.Status != StatusFailed || ev.Origin != "" || ev.ID == 0 {
		t.Errorf("got %+v; want FAILED of the log", ev)
	}
	source.awaitPolls(t)
	wantNoEvent(t, s)
}

func TestStatusSource_reports_changes_during_an_outage(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, status("w", "a", 1, StatusRunning), status("w", "b", 1, StatusWaiting))
	mustFlush(t, p)
	h := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond, CheckEvery: 10 * time.Millisecond})
	source := new(fakeSource)
	s := mustSubscribe(t, h, "w", WithStatusSource(source))
	receive(t, s, 2) // the states in the log
	source.set(status("w", "a", 1, StatusPaused))
	source.awaitPolls(t)
	wantNoEvent(t, s) // while Redis answers, its RUNNING counts

	server.Close()
	// Task b waits for a lock, which Temporal does not know.
	source.set(status("w", "b", 1, StatusRunning), status("w", "a", 1, StatusPaused))
	if ev := nextOf(t, s); ev.Status != StatusPaused || ev.Origin != OriginSource {
		t.Errorf("got %+v; want PAUSED of the source", ev)
	}
	source.set(status("w", "a", 1, StatusRunning))
	if ev := nextOf(t, s); ev.Status != StatusRunning || ev.Origin != OriginSource {
		t.Errorf("got %+v; want RUNNING of the source", ev)
	}
	mini.Restart(t, server)
	mustPublish(t, p, final("w", "a", StatusSuccess))
	if ev := nextOf(t, s); ev.Status != StatusSuccess || ev.Origin != "" {
		t.Errorf("got %+v; want SUCCESS of the log", ev)
	}
	source.awaitPolls(t)
	wantNoEvent(t, s) // SUCCESS is newer than RUNNING of the source
}

func TestSubscribe_begins_with_the_status_source_during_an_outage(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	server.Close()
	h := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond, ConnectTimeout: 2 * time.Second})
	source := &fakeSource{err: errors.New("Temporal is down")}
	if _, err := h.Subscribe(t.Context(), "w", WithStatusSource(source)); !errors.Is(err, ErrUnavailable) {
		t.Errorf("without Redis and Temporal: got %v; want ErrUnavailable", err)
	}
	source.set(status("w", "a", 1, StatusRunning))
	s := mustSubscribe(t, h, "w", WithStatusSource(source))
	if ev := nextOf(t, s); ev.Status != StatusRunning || ev.Origin != OriginSource {
		t.Errorf("got %+v; want RUNNING of the source", ev)
	}
	source.awaitPolls(t)
	wantNoEvent(t, s)
	mini.Restart(t, server)
	mustPublish(t, p, status("w", "a", 1, StatusSuccess))
	if ev := nextOf(t, s); ev.Status != StatusSuccess || ev.Origin != "" {
		t.Errorf("got %+v; want SUCCESS of the log", ev)
	}
}

// The first subscription has the state from the log, so for it the source has no news.
func TestSubscribe_begins_with_all_states_of_the_source_while_another_subscription_knows_them(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, status("w", "a", 1, StatusRunning))
	mustFlush(t, p)
	h := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond, CheckEvery: 10 * time.Millisecond})
	source := new(fakeSource)
	source.set(status("w", "a", 1, StatusRunning))
	first := mustSubscribe(t, h, "w", WithStatusSource(source))
	nextOf(t, first)
	server.Close()
	testinfra.Eventually(t, "the hub notices the outage", func() bool { return !h.Connected() })
	late := mustSubscribe(t, h, "w", WithStatusSource(source))
	watch := testinfra.StartStopwatch(t)
	if ev := nextOf(t, late); ev.Status != StatusRunning || ev.Origin != OriginSource || watch.Elapsed() > time.Second {
		t.Errorf("got %+v after %v; want RUNNING of the source within a second", ev, watch.Elapsed())
	}
	wantNoEvent(t, first)
}

func TestSubscription_ignores_a_status_source_that_fails(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	h := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond})
	source := &fakeSource{panics: true}
	s := mustSubscribe(t, h, "w", WithStatusSource(source))
	source.awaitPolls(t)
	wantNoEvent(t, s)
	source.set(status("w", "a", 1, "NONSENSE"), status("w", "a", 1, StatusRunning))
	if ev := nextOf(t, s); ev.Status != StatusRunning {
		t.Errorf("got %+v; want RUNNING", ev)
	}
}

func TestIsNewer_compares_a_state_of_the_source_with_the_known_one(t *testing.T) {
	t.Parallel()
	log := func(s Status) Event { return status("w", "a", 1, s) }
	source := func(s Status) Event {
		ev := log(s)
		ev.Origin = OriginSource
		return ev
	}
	for name, test := range map[string]struct {
		reported, known Event
		inOutage        bool // the log cannot be read
		newer           bool
	}{
		"an end":                                {reported: source(StatusFailed), known: log(StatusRunning), newer: true},
		"an earlier state":                      {reported: source(StatusPending), known: log(StatusRunning), inOutage: true},
		"the same state":                        {reported: source(StatusRunning), known: log(StatusRunning), inOutage: true},
		"a pause that the log would show":       {reported: source(StatusPaused), known: log(StatusRunning)},
		"a pause, while the log cannot be read": {reported: source(StatusPaused), known: log(StatusRunning), inOutage: true, newer: true},
		"running, while it waits for a lock":    {reported: source(StatusRunning), known: log(StatusWaiting), inOutage: true},
		"a change between states of the source": {reported: source(StatusRunning), known: source(StatusPaused), newer: true},
		"another end of the workflow":           {reported: final("w", "", StatusFailed), known: final("w", "", StatusSuccess), newer: true},
		"the same end of the workflow":          {reported: final("w", "", StatusFailed), known: final("w", "", StatusFailed)},
		"another end of a task":                 {reported: final("w", "a", StatusFailed), known: final("w", "a", StatusSuccess), inOutage: true},
	} {
		if got := isNewer(&test.reported, &test.known, test.inOutage); got != test.newer {
			t.Errorf("%s: got %v; want %v", name, got, test.newer)
		}
	}
}

func TestSubscribe_queries_the_source_immediately_if_the_log_is_old(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	old := status("w", "", 0, StatusRunning)
	old.Time = time.Now().Add(-2 * time.Hour)
	mustPublish(t, p, old)
	mustFlush(t, p)
	source := new(fakeSource)
	source.set(final("w", "", StatusFailed))
	s := mustSubscribe(t, openHub(t, client, SubscriberOptions{StatusEvery: time.Hour}), "w", WithStatusSource(source))
	nextOf(t, s) // from the log
	if ev := nextOf(t, s); !ev.EndsWorkflow() {
		t.Errorf("got %+v; want the end of the workflow", ev)
	}
}
