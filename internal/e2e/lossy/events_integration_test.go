//go:build integration

package lossy

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// delivery checks that subscribers get events in order, none twice, with no silent gap, and up to the last one. Each
// task has its own publisher, which numbers the task's events in their Reason.
type delivery struct {
	logLength int
	isTrimmed bool
}

func (d delivery) run(t *trial) {
	const steps = 150
	server := redistest.Start(t)
	addr := t.addProxy(server)
	witness := newWitness(t, server)
	want := make(map[string]int)
	for _, task := range []string{"a", "b", "c"} {
		publisher, err := notifier.NewPublisher(t.connect(addr), notifier.PublisherOptions{LogLength: d.logLength})
		must(t, err)
		t.Cleanup(func() { _ = publisher.Close(context.Background()) })
		want[task] = steps * lengthFactor
		number := 0
		t.addClient(steps, func() {
			number++
			ev := notifier.Event{WorkflowID: "w", RunID: "r", TaskID: task, Attempt: 1, Reason: strconv.Itoa(number)}
			ev.Status = []notifier.Status{notifier.StatusWaiting, notifier.StatusRunning}[number%2]
			if err := publisher.Publish(ev); err != nil {
				t.Error(err)
			}
		})
	}
	resumeEvery := 25 * lengthFactor // each new subscription reads the whole log
	subscribers := []*subscriber{d.subscribe(t, addr, witness, math.MaxInt), d.subscribe(t, addr, witness, resumeEvery)}
	t.run()
	ctx, cancel := context.WithTimeout(t.Context(), catchUpWithin)
	defer cancel()
	for _, s := range subscribers {
		testinfra.EventuallyContext(ctx, t, "the last events have arrived", func() bool { return maps.Equal(s.received(), want) },
			func() string { return fmt.Sprintf("got %v; want %v", s.received(), want) })
	}
	d.checkStates(t, addr, want)
}

// checkStates checks that Redis has stored the last event of each task as its state.
func (delivery) checkStates(t *trial, addr string, want map[string]int) {
	hub, err := notifier.NewSubscriber(t.connect(addr), notifier.SubscriberOptions{})
	must(t, err)
	defer hub.Close()
	states, err := hub.States(t.Context(), "w")
	must(t, err)
	got := make(map[string]int)
	for _, ev := range states {
		got[ev.TaskID], _ = strconv.Atoi(ev.Reason)
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the states %v; want %v", got, want)
	}
}

// subscribe starts a subscriber that resumes with a new subscription whenever it has received so many events.
func (d delivery) subscribe(t *trial, addr string, w *witness, resumeEvery int) *subscriber {
	// A subscription decodes the whole log before it begins. With the race detector, that can take over the default of 5 s.
	hub, err := notifier.NewSubscriber(t.connect(addr), notifier.SubscriberOptions{ConnectTimeout: catchUpWithin / 5})
	must(t, err)
	s := &subscriber{trial: t, delivery: d, witness: w, numbers: make(map[string]int)}
	var reading sync.WaitGroup
	reading.Go(func() {
		for t.Context().Err() == nil {
			s.read(hub, resumeEvery)
		}
	})
	t.Cleanup(func() {
		reading.Wait()
		_ = hub.Close()
	})
	return s
}

type subscriber struct {
	*trial
	delivery       delivery
	witness        *witness
	last           notifier.Event // the last one with an id
	recent         []string       // the last events, for failures
	beforeResuming map[string]int // numbers, when the current subscription started
	isInGap        bool           // no event with an id has followed the last gap yet
	gapEnd         int64          // the id of the event that has followed the last gap

	mu      sync.Mutex
	numbers map[string]int // of each task's last event
}

func (s *subscriber) read(hub *notifier.Hub, events int) {
	sub, err := hub.Subscribe(s.Context(), "w", notifier.After(s.last.Epoch, s.last.ID))
	if err != nil {
		s.pauseUpTo(20 * time.Millisecond)
		return
	}
	defer sub.Close()
	s.beforeResuming = s.received()
	for ev := range sub.Events() {
		s.check(ev)
		if events--; events <= 0 && ev.ID != 0 {
			return
		}
	}
}

func (s *subscriber) check(ev notifier.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	number, _ := strconv.Atoi(ev.Reason)
	s.recent = append(s.recent[max(len(s.recent)-20, 0):], fmt.Sprintf("%d:%s%s", ev.ID, ev.TaskID, ev.Reason))
	previous := s.numbers[ev.TaskID]
	if s.isInGap && ev.ID != 0 {
		s.isInGap, s.gapEnd = false, ev.ID
	}
	switch {
	case ev.Kind == notifier.KindGap:
		if !s.delivery.isTrimmed {
			s.Errorf("got a gap (%s), although the log has room for all events", ev.Reason)
		}
		s.isInGap = true
		return
	case ev.ID == 0: // after a gap, a status that is older than the log
		s.numbers[ev.TaskID] = max(previous, number)
		return
	case ev.ID <= s.last.ID:
		s.Errorf("got the id %d after %d, in %v", ev.ID, s.last.ID, s.recent)
	case s.delivery.isTrimmed && number <= s.beforeResuming[ev.TaskID]:
		// A publisher has sent the event twice. A new subscription can see that only while the log has the first copy.
		s.last = ev
		return
	case number <= previous, number > previous+1 && !s.wasInGap(ev.TaskID, number-1):
		s.Errorf("task %s: got event %d after %d, in %v", ev.TaskID, number, previous, s.recent)
	}
	s.last, s.numbers[ev.TaskID] = ev, number
}

// wasInGap reports whether an event has entered the log before the end of the last gap. The gap can also hold events
// with higher numbers than the first one after it, which is then a late copy.
func (s *subscriber) wasInGap(task string, number int) bool {
	id := s.witness.firstID(task, number)
	return id != 0 && id < s.gapEnd
}

func (s *subscriber) received() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.numbers)
}

// witness listens to the workflow's channel with no proxy in between, so it sees each entry of the log.
type witness struct {
	*trial
	channel *redis.PubSub

	mu  sync.Mutex
	ids map[string][]int64 // of the first copy of each event, by task and in the order of their numbers
}

func newWitness(t *trial, server *redistest.Server) *witness {
	channel := server.Client(t).Subscribe(t.Context(), "workflow:w")
	t.Cleanup(func() { _ = channel.Close() })
	_, err := channel.Receive(t.Context()) // the confirmation
	must(t, err)
	return &witness{trial: t, channel: channel, ids: make(map[string][]int64)}
}

// firstID returns the id of an event's first copy, or 0 if the event is missing. A later event of the task must be in
// the log already.
func (w *witness) firstID(task string, number int) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.ids[task]) < number {
		if w.Failed() { // the event may never come
			return 0
		}
		message, err := w.channel.ReceiveMessage(w.Context())
		var ev notifier.Event
		if err == nil {
			err = json.Unmarshal([]byte(message.Payload), &ev)
		}
		if err != nil {
			w.Error(err)
			return 0
		}
		switch n, _ := strconv.Atoi(ev.Reason); {
		case n == len(w.ids[ev.TaskID])+1:
			w.ids[ev.TaskID] = append(w.ids[ev.TaskID], ev.ID)
		case n > len(w.ids[ev.TaskID]):
			w.Errorf("task %s: event %d has entered the log after %d", ev.TaskID, n, len(w.ids[ev.TaskID]))
			return 0
		}
	}
	return w.ids[task][number-1]
}
