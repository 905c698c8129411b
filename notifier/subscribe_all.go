package notifier

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// listEvery is how often All and Overview read the index. They then find the workflows whose messages were
	// lost, and drop those that have been missing from the index for that long.
	listEvery = 30 * time.Second
	// endedLookback is how far each query for ended workflows reaches back before the previous query. The overlap
	// allows for clock skew, and for publishers that write the index late.
	endedLookback = time.Minute
	// maxWorkflows limits the number of workflow ids that a subscription remembers. Above it,
	// those without an open subscription are forgotten, and their last events may be
	// delivered again if their ids are used again.
	maxWorkflows = 10_000
	// maxBusy limits the memory that a stalled consumer costs. While this many workflow ids have events in memory for
	// the consumer, further ids are postponed: their events wait in Redis.
	maxBusy = 1000
	// maxPostponed limits the number of postponed workflow ids. Further ones are skipped, and reported as a gap.
	maxPostponed = 100_000
)

// All is a subscription to all workflow ids. It is safe for concurrent use. Use [Hub.SubscribeAll] to
// create one.
type All struct {
	stream

	hub      *Hub
	ids      *follower // follows the index of workflow ids
	settings subscribeSettings
	began    time.Time
	begun    chan struct{}  // closed after the index has been read once
	running  sync.WaitGroup // one goroutine for each open subscription to a workflow id, and the patternWatch
	busy     atomic.Int64   // how many goroutines are reading a workflow's first events, or waiting for the consumer
	maxBusy  int64          // the constant maxBusy, except in tests, which lower it

	// Only the goroutine of run uses these.
	listed    time.Time            // when the last successful read of the index began
	workflows map[string]*followed // by workflow id
	postponed postponedIDs
	listAgain *time.Timer // requests a read of the index
}

// followed is a workflow id that has, or had, a subscription of its own.
type followed struct {
	// subscription is set to nil when it ends. That frees the memory of its reader, which holds the status of every task.
	subscription atomic.Pointer[Subscription]
	since        time.Time // when the subscription began
	wasPostponed bool
	ended        chan struct{} // closed when forward has returned
	at           position      // the position after the last delivered event; only All.forward uses it until ended is closed
}

func (w *followed) isOpen() bool {
	s := w.subscription.Load()
	return s != nil && s.ctx.Err() == nil
}

func newAll(ctx context.Context, h *Hub, settings subscribeSettings, began time.Time) *All {
	settings.begin.since = began
	a := &All{
		stream:    h.newStream(ctx),
		hub:       h,
		settings:  settings,
		began:     began,
		begun:     make(chan struct{}),
		maxBusy:   maxBusy,
		workflows: make(map[string]*followed),
		postponed: postponedIDs{limit: maxPostponed, has: make(map[string]bool)},
	}
	a.ids = newFollower(a.ctx, h)
	a.listAgain = time.AfterFunc(listEvery, a.ids.requestRead)
	return a
}

// run subscribes to each workflow id that appears in a pub/sub message, and periodically reads the index to find others.
func (a *All) run() {
	defer close(a.out)
	defer a.running.Wait()
	defer a.listAgain.Stop()
	if a.hub.options.Sharded { // patterns do not match sharded channels, so only listings find new ids
		a.ids.postState(nil) // there is no subscription to wait for
		a.ids.run(a.hub.options.CheckEvery, a.update)
		return
	}
	watch := &patternWatch{hub: a.hub, ids: a.ids, rejected: make(chan struct{})}
	a.running.Go(watch.run)
	a.ids.run(listEvery, a.update)
}

// update subscribes to the workflow ids in new messages, and reads the index when that is due. It returns an error if
// the pub/sub subscription is lost or the index cannot be read.
func (a *All) update(m mail) error {
	a.followPostponed()

	err := m.lost
	// The follower's timer does not fire while messages arrive.
	overdue := len(m.messages) > 0 && time.Since(a.listed) > a.hub.listEvery
	if m.subscribed && (m.mustRead || overdue) {
		err = a.reportDeleted(m)
		if err == nil {
			err = a.list()
		}
		if err == nil && m.cutOff { // a workflow whose first message was missed may not be in the index yet
			a.listAgain.Reset(a.hub.options.CheckEvery)
		}
	}

	// Handle the messages after the listing, which could close the subscription to an id that has just been used again.
	for _, message := range m.messages {
		if id, ok := a.hub.log.space.ChannelWorkflow(message.Channel); ok {
			a.follow(id)
		}
	}
	return err
}

// reportDeleted sends a gap if logs were deleted whose messages the subscription may have missed.
func (a *All) reportDeleted(m mail) error {
	if !m.cutOff || a.listed.IsZero() {
		return nil
	}
	missed, err := a.hub.hasDeletedSince(a.ctx, a.listed)
	if missed {
		a.postponed.skip()
		a.followPostponed()
	}
	return err
}

// list reads the index, and subscribes to the workflows that are active or have ended since the previous read, however
// long ago that was. It closes idle subscriptions to all other workflows. New subscriptions stay open, because
// publishers write the index after the log, so their workflows may not be listed yet.
func (a *All) list() error {
	began := time.Now()
	from := a.listed.Add(-endedLookback)
	if from.Before(a.began) {
		from = a.began.Add(-time.Second) // allow for clock skew
	}
	var active *redis.StringSliceCmd // includes the ids of streams
	ended, err := a.hub.recent(a.ctx, from, maxWorkflows, func(p redis.Pipeliner, newest redis.ZRangeArgs) {
		active = p.ZRangeArgs(a.ctx, newest)
	})
	if err != nil {
		return err
	}
	ids := append(active.Val(), ended...)

	listed := make(map[string]bool, len(ids))
	for _, id := range ids {
		listed[id] = true
		a.follow(id)
	}
	for id, w := range a.workflows {
		isNew := began.Sub(w.since) <= a.hub.listEvery
		if s := w.subscription.Load(); s != nil && !listed[id] && !isNew {
			s.closeIfIdle()
		}
	}

	if a.listed.IsZero() {
		close(a.begun)
	}
	a.listed = began
	return nil
}

// follow opens a subscription to a workflow id, unless one is open. If the consumer is too far behind, it postpones the
// id instead. Ids from the first read of the index are never postponed, since they start with a snapshot, and
// maxWorkflows limits their number.
func (a *All) follow(id string) {
	if w := a.workflows[id]; w != nil && w.isOpen() {
		return
	}
	mustWait := len(a.postponed.queue) > 0 || a.busy.Load() >= a.maxBusy
	if mustWait && !a.listed.IsZero() {
		a.postponed.push(id)
		return
	}
	a.open(id, &followed{})
}

// followPostponed opens subscriptions to postponed workflow ids, as far as the consumer has caught up.
func (a *All) followPostponed() {
	for len(a.postponed.queue) > 0 && a.busy.Load() < a.maxBusy {
		id := a.postponed.pop()
		if id != skippedIDs {
			a.open(id, &followed{wasPostponed: true})
			continue
		}
		a.busy.Add(1)
		a.running.Go(func() {
			defer a.leaveBusy()
			_ = a.send(a.hub.gap("", new(view), GapTrimmed)) // fails only if the subscription has ended
		})
	}
}

// leaveBusy decrements busy, and wakes run if postponed workflow ids can be followed again.
func (a *All) leaveBusy() {
	if a.busy.Add(-1) == a.maxBusy-1 {
		signal(a.ids.wake)
	}
}

// open subscribes to a workflow id, and stores the subscription in w. If the id had a subscription before, the new one
// resumes after the last event that was delivered.
func (a *All) open(id string, w *followed) {
	before := a.workflows[id]
	if len(a.workflows) >= maxWorkflows {
		maps.DeleteFunc(a.workflows, func(_ string, w *followed) bool { return !w.isOpen() })
	}

	w.subscription.Store(newSubscription(a.hub.newStream(a.ctx), a.settings))
	w.since = time.Now()
	w.ended = make(chan struct{})
	a.workflows[id] = w
	a.busy.Add(1)
	a.running.Go(func() {
		defer close(w.ended)
		defer w.subscription.Store(nil)
		if before != nil {
			<-before.ended // the previous subscription may still have events for the consumer
			w.at = before.at
		}
		err := a.join(id, w)
		a.leaveBusy()
		if err == nil {
			a.forward(w)
		}
	})
}

// join starts the subscription to a workflow id, and waits until it has its first events or has ended.
func (a *All) join(id string, w *followed) error {
	s := w.subscription.Load()
	// The log may have been trimmed while the id was postponed. Start with atPosition, because only that mode reports
	// the trimmed events as a gap.
	if w.at != (position{}) || w.wasPostponed {
		s.begin = beginning{at: atPosition, from: w.at, hadLog: w.wasPostponed}
	}
	if err := a.hub.join(s, id, a.settings); err != nil {
		return err
	}
	select {
	case <-s.begun:
	case <-s.ctx.Done():
	}
	return nil
}

// forward passes the events of a workflow id to the consumer, until its subscription ends.
func (a *All) forward(w *followed) {
	for ev := range w.subscription.Load().Events() {
		a.busy.Add(1)
		err := a.send(ev)
		a.leaveBusy()
		if err == nil && ev.ID > 0 {
			w.at = position{epoch: ev.Epoch, id: ev.ID}
		}
	}
}

// postponedIDs is a queue of distinct workflow ids, of limited length.
type postponedIDs struct {
	limit int
	queue []string
	has   map[string]bool
}

// skippedIDs is a placeholder in the queue for workflow ids that did not fit, or whose logs were deleted before they
// were read. It cannot collide with a workflow id, which is never empty.
const skippedIDs = ""

func (p *postponedIDs) push(id string) {
	switch {
	case p.has[id]:
	case len(p.queue) < p.limit:
		p.queue = append(p.queue, id)
		p.has[id] = true
	default:
		p.skip()
	}
}

// skip notes that workflow ids are missing at the end of the queue.
func (p *postponedIDs) skip() {
	if len(p.queue) == 0 || p.queue[len(p.queue)-1] != skippedIDs {
		p.queue = append(p.queue, skippedIDs)
	}
}

func (p *postponedIDs) pop() string {
	id := p.queue[0]
	p.queue = p.queue[1:]
	delete(p.has, id)
	return id
}
