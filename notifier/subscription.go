package notifier

import (
	"maps"
	"sync"
)

// Subscription delivers the events of a workflow id to one consumer. A slow consumer delays neither
// other subscriptions nor publishers; it gets the events that it missed from the log in Redis. A
// Subscription is safe for concurrent use. Use Hub.Subscribe to create one.
type Subscription struct {
	stream

	reader *reader
	begun  chan struct{} // closed when the first events are queued
	wake   chan struct{} // signals that the queue has events

	// The reader's goroutine fills the queue (start, push, tell), and that of run empties it.
	mu      sync.Mutex
	started bool            // it got its first events from the log
	behind  bool            // it needs its next events from the log: it has not started, or the queue was full
	begin   beginning       // where in the log those are
	told    map[string]told // the states that it got from the status source, by task key
	queue   [][]Event       // shared with other subscriptions: do not change the events
	queued  int             // events in the queue
	sending bool            // run has taken events from the queue, and may not have sent all of them yet
}

func newSubscription(s stream, settings subscribeSettings) *Subscription {
	return &Subscription{
		stream: s,
		begun:  make(chan struct{}),
		wake:   make(chan struct{}, 1),
		behind: true,
		begin:  settings.begin,
		told:   make(map[string]told),
	}
}

// run delivers events until the subscription ends.
func (s *Subscription) run() {
	defer close(s.out)
	defer s.reader.hub.leave(s)
	for {
		select {
		case <-s.wake:
		case <-s.ctx.Done():
			return
		}
		if err := s.sendQueued(); err != nil {
			return
		}
	}
}

// sendQueued passes events to the consumer until the queue is empty.
func (s *Subscription) sendQueued() error {
	for {
		queue := s.take()
		if len(queue) == 0 {
			return nil
		}
		for _, events := range queue {
			for _, ev := range events {
				if err := s.send(ev); err != nil {
					return err
				}
			}
		}
	}
}

// take empties the queue. If the queue was full, take asks the reader for the next events from the log.
func (s *Subscription) take() (queue [][]Event) {
	s.mu.Lock()
	queue = s.queue
	s.queue = nil
	s.queued = 0
	s.sending = len(queue) > 0
	behind := s.behind
	s.mu.Unlock()

	if behind && queue != nil {
		s.reader.requestRead()
	}
	return queue
}

// push queues the reader's next events, which reach up to end. If they fill the queue, the subscription falls
// behind: it ignores further pushes, and later gets what follows end from the log.
func (s *Subscription) push(events []Event, end position, seen numbers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.behind || len(events) == 0 {
		return
	}
	if s.queued > 0 && s.queued+len(events) > s.reader.hub.options.Buffer {
		s.behind = true
		s.begin = beginning{at: atPosition, from: end, seen: maps.Clone(seen)}
	}
	s.add(events)
}

// needsLog reports whether the subscription waits for events from the log.
func (s *Subscription) needsLog() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.behind && len(s.queue) == 0
}

// start queues events that bring the subscription to the position of the reader.
func (s *Subscription) start(events []Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.started = true
	s.behind = false
	s.add(events)
}

// add adds events to the queue. The first call lets Subscribe return. The caller holds mu.
func (s *Subscription) add(events []Event) {
	select {
	case <-s.begun:
	default:
		close(s.begun)
	}
	s.queue = append(s.queue, events)
	s.queued += len(events)
	signal(s.wake)
}

// closeIfIdle ends the subscription if that loses no event: it has passed on all that it got, and its reader keeps up
// with the log. The consumer can still take the events that are in the channel.
func (s *Subscription) closeIfIdle() {
	if !s.isIdle() { // also if it has no reader yet
		return
	}
	if _, failure := s.reader.state(); failure != nil {
		return
	}
	if s.isIdle() { // again: the reader may just have recovered, and pushed what it had missed
		s.Close()
	}
}

func (s *Subscription) isIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.behind && !s.sending && len(s.queue) == 0
}
