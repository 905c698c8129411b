package notifier

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/bus"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// reader follows the log of one workflow id. It has one position in the log, and hands what comes
// after it to all subscriptions. It takes new entries from messages, and reads the log when messages
// may be missing.
type reader struct {
	*follower
	workflowID, channel string
	stop                context.CancelFunc
	unsubscribe         func()
	bus                 *bus.Bus      // the hub's or, for a sharded channel, one of its own
	news                chan struct{} // signals that subscriptions got events

	// Only the reader's goroutine uses these.
	begun   bool // the log was read once
	at      position
	tracker *tracker
	largest int     // size of the tracker at which it is made anew
	answer  []Event // last one of the status source, unless the log had news since

	// mu of the follower guards these.
	subscriptions map[*Subscription]struct{}
	source        StatusSource // may be nil
}

// position is the position after an entry of a log. The zero value is the position before the first
// entry of the next log, if there is none yet.
type position struct {
	epoch string
	id    int64
	body  string // of the entry, if known; another one means that the log has lost its end
}

func newReader(h *Hub, workflowID, channel string) *reader {
	ctx, stop := context.WithCancel(h.ctx)
	r := &reader{
		follower: newFollower(ctx, h), workflowID: workflowID, channel: channel, stop: stop, bus: h.bus, news: make(chan struct{}, 1),
		tracker: newTracker(new(view)), subscriptions: make(map[*Subscription]struct{}),
	}
	if h.options.Sharded { // the connection goes to the master of the channel's slot
		r.bus = h.newBus(bus.Options{Sharded: true})
	}
	r.unsubscribe = r.bus.Subscribe(channel, bus.Listener{State: r.subscribed, Message: r.message})
	return r
}

// run follows the log until the last subscription ends.
func (r *reader) run() {
	r.follower.run(r.hub.options.CheckEvery, r.update)
	if r.bus != r.hub.bus {
		r.bus.Close()
	}
}

func (r *reader) update(m mail) error {
	err := m.lost
	if m.subscribed && (m.missing || !r.addMessages(m.messages)) {
		err = r.read(len(m.messages) > 0)
	}
	if m.answered {
		r.answer = m.answer
		r.each(func(s *Subscription) {
			if s.tell(m.answer, r.tracker.tasks, err != nil) {
				signal(r.news)
			}
		})
	}
	return err
}

// addMessages delivers the entries that the messages carry. It reports false if the log has to be read
// instead: an id is missing, the last known one belongs to another entry now, because the log has
// lost its end, or the tracker has grown too large.
func (r *reader) addMessages(messages []*redis.Message) bool {
	v := view{epoch: r.at.epoch, seq: r.at.id}
	for _, m := range messages {
		switch id, body := parseMessage(m.Payload); {
		case v.epoch == "" || r.tracker.size() > r.largest:
			return false
		case id == v.seq+1:
			v.seq++
			v.bodies = append(v.bodies, body)
		case id == 0 || id > v.seq || id == r.at.id && body != r.at.body:
			return false
		}
	}
	if len(v.bodies) == 0 {
		return true
	}
	events := r.hub.readEntries(&v, r.tracker, nil)
	r.tracker.mark(events)
	r.at = v.end()
	r.deliver(events)
	return true
}

// read reads the log, unless its end is known and no subscription needs earlier entries. It delivers what
// follows the position. news says that there are messages, so that the end need not be compared first.
func (r *reader) read(news bool) error {
	var starting []*Subscription
	r.each(func(s *Subscription) {
		if s.needsLog() {
			starting = append(starting, s)
		}
	})
	if !news && r.begun && len(starting) == 0 {
		v, err := r.hub.load(r.ctx, r.workflowID, 1, false)
		if err != nil || v.epoch == "" || v.end() == r.at { // without a log, keep the position until there is one
			return err
		}
	}
	v, err := r.hub.load(r.ctx, r.workflowID, 0, true)
	if err != nil {
		return err
	}
	begin := beginning{at: atPosition, from: r.at, seen: r.tracker.numbers}
	if !r.begun {
		begin.at = atSnapshot
	}
	missed := r.hub.resume(r.workflowID, begin, v)
	r.begun, r.at, r.tracker = true, missed.end, missed.tracker
	r.tracker.slim()
	r.largest = 2*r.tracker.size() + 20_000
	r.deliver(missed.events)
	for _, s := range starting {
		missed := r.hub.resume(r.workflowID, s.begin, v)
		s.start(missed.events)
		s.tell(r.answer, r.tracker.tasks, false)
	}
	return nil
}

// deliver hands events up to the position to the subscriptions.
func (r *reader) deliver(events []Event) {
	r.each(func(s *Subscription) { s.push(events, r.at, r.tracker.numbers) })
	if len(events) > 0 {
		r.answer = nil
		signal(r.news)
	}
	now := time.Now()
	for i := range events {
		if !events[i].Snapshot && events[i].ID > 0 {
			r.hub.tel.Metrics.PubSubMsgs.WithLabelValues(telemetry.Received).Inc()
			r.hub.tel.Metrics.PubSubLatency.Observe(max(now.Sub(events[i].Time), 0).Seconds())
		}
	}
}

func (r *reader) each(do func(*Subscription)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.subscriptions {
		do(s)
	}
}
