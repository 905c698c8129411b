package notifier

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"
)

const (
	// listEvery is how often SubscribeAll lists the workflow ids. It then begins to follow those whose
	// notifications were lost, and ceases to follow others.
	listEvery = 30 * time.Second
	// endedLookback is how far back such a listing includes workflows that have ended.
	endedLookback = time.Minute
	// maxWorkflows limits the number of workflow ids that a subscription remembers. Above it,
	// those without an open subscription are forgotten, and their last events may be
	// delivered again if their ids are used again.
	maxWorkflows = 10_000
)

// All is a subscription to all workflow ids. It is safe for concurrent use. Use Hub.SubscribeAll to
// make one.
type All struct {
	stream

	ids       *follower // of the list of workflow ids
	settings  subscribeSettings
	began     time.Time
	listed    time.Time      // when the ids were listed last; only the goroutine of ids uses it
	markBegun func()         // tells SubscribeAll that the ids were listed
	running   sync.WaitGroup // subscriptions to workflow ids

	workflows map[string]*followed // by workflow id; only the goroutine of ids uses it
}

// followed is a workflow id that has, or had, a subscription of its own.
type followed struct {
	ctx   context.Context // of the subscription
	stop  context.CancelFunc
	since time.Time     // beginning of the subscription
	ended chan struct{} // closed after its end
	at    position      // of the last event that was delivered; others may read it after the end
}

// SubscribeAll subscribes to all workflow ids. For workflows that have published events before, it
// delivers a snapshot and then new events; for workflows that begin later, all events. An event
// is new if its Event.Time is after the call, so if a publisher's clock is slow, the first status
// of a new workflow may arrive as part of a snapshot.
//
// Each workflow id costs one more read of its log in Redis, so use SubscribeAll for hundreds of
// workflows, and Hub.Overview for thousands. opts are those of Subscribe except After. The errors
// are those of Subscribe.
func (h *Hub) SubscribeAll(ctx context.Context, opts ...SubscribeOption) (*All, error) {
	settings := settingsOf(opts)
	if settings.begin.at == atPosition {
		return nil, fmt.Errorf("notifier: subscribe to all: %w: After is about one workflow id", ErrInvalidOptions)
	}
	a := &All{stream: h.newStream(ctx), settings: settings, began: time.Now(), workflows: make(map[string]*followed)}
	a.settings.begin.since = a.began
	a.ids = newFollower(a.ctx, h)
	begun := make(chan struct{})
	a.markBegun = sync.OnceFunc(func() { close(begun) })
	h.mu.Lock()
	if h.ctx.Err() == nil {
		h.running.Go(a.run)
	}
	h.mu.Unlock()
	if err := h.connect(ctx, &a.stream, a.ids, begun); err != nil {
		return nil, err
	}
	return a, nil
}

// run follows workflow ids that publish messages, and lists the ids from time to time.
func (a *All) run() {
	defer close(a.out)
	defer a.running.Wait()
	h, every := a.ids.hub, listEvery
	if h.options.Sharded { // patterns do not match sharded channels
		every = h.options.CheckEvery
		a.ids.postState(nil)
	} else {
		unsubscribe := h.patterns.Subscribe(h.log.space.ChannelPattern(), a.ids.listener())
		defer unsubscribe()
	}
	a.ids.run(every, a.update)
}

func (a *All) update(m mail) (err error) {
	err = m.lost
	// The follower's timer does not fire while messages come.
	overdue := len(m.messages) > 0 && time.Since(a.listed) > a.ids.hub.listEvery
	if m.subscribed && (m.mustRead || overdue) {
		err = a.list()
	}
	for _, message := range m.messages { // behind the list, which may lack what has just begun
		if id, ok := a.ids.hub.log.space.ChannelWorkflow(message.Channel); ok {
			a.follow(id)
		}
	}
	return err
}

// list follows the workflow ids that are active, and those that have ended recently. It ends the
// subscriptions to others, unless these are new: the list is written after the log.
func (a *All) list() error {
	began := time.Now()
	from := began.Add(-endedLookback)
	if from.Before(a.began) {
		from = a.began.Add(-time.Second) // clocks differ
	}
	ids, err := a.ids.hub.recent(a.ctx, from, maxWorkflows)
	if err != nil {
		return err
	}
	listed := make(map[string]bool, len(ids))
	for _, id := range ids {
		listed[id] = true
		a.follow(id)
	}
	for id, w := range a.workflows {
		if !listed[id] && w.since.Before(began.Add(-a.ids.hub.listEvery)) {
			w.stop()
		}
	}
	a.listed = began
	a.markBegun()
	return nil
}

// follow opens a subscription to a workflow id, unless one is open. It begins after the last event of an earlier
// one.
func (a *All) follow(id string) {
	before := a.workflows[id]
	if before != nil && before.ctx.Err() == nil {
		return
	}
	if len(a.workflows) >= maxWorkflows {
		maps.DeleteFunc(a.workflows, func(_ string, w *followed) bool { return w.ctx.Err() != nil })
	}
	w := &followed{since: time.Now(), ended: make(chan struct{})}
	w.ctx, w.stop = context.WithCancel(a.ctx)
	a.workflows[id] = w
	a.running.Go(func() {
		defer close(w.ended)
		if before != nil {
			<-before.ended
			w.at = before.at
		}
		a.forward(id, w)
	})
}

// forward passes the events of a workflow id to the consumer, until its subscription ends.
func (a *All) forward(id string, w *followed) {
	settings := a.settings
	if w.at != (position{}) {
		settings.begin = beginning{at: atPosition, from: w.at}
	}
	s := newSubscription(a.ids.hub.newStream(w.ctx), settings)
	if err := a.ids.hub.join(s, id, settings.source); err != nil {
		return
	}
	for ev := range s.Events() {
		if err := a.send(ev); err != nil {
			continue // until the subscription has ended too
		}
		if ev.ID > 0 {
			w.at = position{epoch: ev.Epoch, id: ev.ID}
		}
	}
}
