package notifier

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// stream is the consumer's end of a subscription.
type stream struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	out    chan Event
}

// errEnded is the cause of a subscription's end by Close.
var errEnded = errors.New("subscription closed")

// newStream returns a stream that ends with ctx, or with the hub.
func (h *Hub) newStream(ctx context.Context) stream {
	ctx, cancel := context.WithCancelCause(ctx)
	release := context.AfterFunc(h.ctx, func() { cancel(context.Cause(h.ctx)) })
	context.AfterFunc(ctx, func() { release() })
	return stream{ctx: ctx, cancel: cancel, out: make(chan Event, 16)}
}

// Events returns the channel of the events, which come in order for each workflow id. It is closed when
// the subscription ends; see Err.
func (s *stream) Events() <-chan Event { return s.out }

// Err returns why the subscription ended: the cause of its context, or an error that wraps
// ErrClosed if the Hub was closed. It returns nil while the subscription is open and after Close.
func (s *stream) Err() error {
	if cause := context.Cause(s.ctx); !errors.Is(cause, errEnded) {
		return cause
	}
	return nil
}

// Close ends the subscription. It does not wait for the channel of Events to be closed. It may be
// called again.
func (s *stream) Close() { s.cancel(errEnded) }

// send passes an event to the consumer. It fails if the subscription has ended.
func (s *stream) send(ev Event) error {
	select {
	case s.out <- ev:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// Subscription delivers the events of a workflow id to one consumer. A slow consumer delays neither
// other subscriptions nor publishers; it gets the events that it missed from the log in Redis. A
// Subscription is safe for concurrent use. Use Hub.Subscribe to make one.
type Subscription struct {
	stream

	reader *reader
	begun  chan struct{} // closed when the first events are queued
	wake   chan struct{} // signals that the queue has events

	mu      sync.Mutex
	started bool            // it got events from the log
	behind  bool            // it has not started, or the queue was full: the log has the next events
	begin   beginning       // where these are
	told    map[string]told // by task key
	queue   [][]Event       // shared with other subscriptions: do not change the events
	queued  int             // events in the queue
	sending bool            // run has taken events from the queue, and may not have sent all of them yet
}

func newSubscription(s stream, settings subscribeSettings) *Subscription {
	return &Subscription{
		stream: s, begun: make(chan struct{}), wake: make(chan struct{}, 1),
		behind: true, begin: settings.begin, told: make(map[string]told),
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

// closeIfIdle ends the subscription if that loses no event: it has passed on all that it got, and its reader keeps up
// with the log. The consumer can still take the events that are in the channel.
func (s *Subscription) closeIfIdle() {
	s.mu.Lock()
	idle := !s.behind && !s.sending && len(s.queue) == 0
	s.mu.Unlock()
	if !idle {
		return
	}
	if _, failure := s.reader.state(); failure == nil {
		s.Close()
	}
}

// take empties the queue. If that was full before, it makes the reader read the log.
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

// push queues events that follow the last ones, and reach up to end. If that fills the queue, the subscription
// gets the next ones later from the log.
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

// add adds events to the queue. The caller holds mu.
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

// SubscribeOption is an option of Subscribe and SubscribeAll: After, FromStart or WithStatusSource.
type SubscribeOption func(*subscribeSettings)

type subscribeSettings struct {
	begin  beginning
	source StatusSource // may be nil
}

func settingsOf(opts []SubscribeOption) (settings subscribeSettings) {
	for _, opt := range opts {
		opt(&settings)
	}
	return settings
}

// beginning says where a subscription begins.
type beginning struct {
	at    place
	from  position  // for atPosition
	seen  numbers   // for atPosition, if known: what came before it
	since time.Time // for atSnapshot: if set, the state at that time and the events since
}

type place int

const (
	atSnapshot place = iota // the current state
	atPosition              // after a known event
	atStart                 // the oldest entry of the log
)

// After makes the subscription begin with the events after a known one, so that a consumer can
// resume. Pass Epoch and ID of the last event that it got with an ID above 0. If the log does not
// hold all events after it any more, the subscription begins with a gap and a snapshot. An empty
// epoch means that of the present log.
func After(epoch string, id int64) SubscribeOption {
	return func(s *subscribeSettings) {
		s.begin = beginning{at: atPosition, from: position{epoch: epoch, id: id}}
	}
}

// FromStart makes the subscription begin with the oldest event in the log, without a snapshot.
func FromStart() SubscribeOption {
	return func(s *subscribeSettings) {
		s.begin = beginning{at: atStart}
	}
}
