package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	// refreshEvery is how often the elapsed times and the state of the connections are redrawn.
	refreshEvery = 250 * time.Millisecond
	// absentAfter is how long watch waits for a workflow's first event before it reports that the workflow has not
	// started.
	absentAfter = time.Second
	// settleTime is how long watch waits for further events after the workflows have ended, because a task's final event
	// can arrive after its workflow's.
	settleTime = 200 * time.Millisecond
	// maxBurst is how many events can be buffered for the display. Buffered events are drawn together.
	maxBurst = 64
	// minRedrawInterval is the least time between two redraws of the table after new events. A table costs as much for
	// one new event as for thousands, because it is built from all tasks.
	minRedrawInterval = 100 * time.Millisecond
)

// follow shows the events of the workflows until these have ended.
func (w *watchCommand) follow(ctx context.Context, hub *notifier.Hub, show display) error {
	listening, stop := context.WithCancel(ctx)
	defer stop()
	ends := endings{ids: w.ids, byID: make(map[string]*notifier.Workflow)}
	var start []notifier.SubscribeOption
	switch {
	case w.after > 0:
		start = append(start, notifier.After("", w.after))
		w.readPast(ctx, hub, show, ends)
	case show.IsTable(): // a table shows all stored events, and a gap if older events were trimmed
		start = append(start, notifier.After("", 0))
	default:
		w.readPast(ctx, hub, show, ends)
	}
	next, err := w.subscribe(listening, hub, start)
	if err != nil {
		return err
	}
	return w.showNews(ctx, next, hub.Outage, show, ends)
}

// showNews displays the events and the inspections from next, until the workflows have ended.
func (w *watchCommand) showNews(ctx context.Context, next news, outage func() notifier.Outage, show display, ends endings) (err error) {
	refresh := time.NewTicker(refreshEvery)
	defer refresh.Stop()
	absent := time.After(absentAfter)
	lastEvent := time.Now()
	nextDraw := time.Now().Add(minRedrawInterval) // by then the stored events have arrived, so the first table is current
	for err == nil {
		select {
		case ev := <-next.events:
			burst := withWaiting(ev, next.events)
			if show.IsTable() {
				burst = append(burst, receiveUntil(nextDraw, next.events)...)
			}
			ends.note(burst)
			err = show.Draw(burst...) // can block on a full pipe, so settleTime starts afterward
			lastEvent = time.Now()
			nextDraw = time.Now().Add(minRedrawInterval)
		case report := <-next.inspections:
			err = show.Inspected(report.workflowID, report.Inspection)
		case <-absent:
			err = w.showAbsent(show, ends)
		case <-refresh.C:
			err = show.Refresh(outage(), w.source.Failure())
			if err == nil && ends.allEnded() && time.Since(lastEvent) > settleTime {
				return ends.result()
			}
		case cause := <-next.failed:
			err = cause
		case <-ctx.Done():
			return errors.New("interrupted before the workflow ended")
		}
	}
	return err
}

// readPast reads the events that the subscriptions will leave out. The display needs them for times, earlier
// attempts and open tasks. With --after, they also show whether the workflow has already ended.
func (w *watchCommand) readPast(ctx context.Context, hub *notifier.Hub, show display, ends endings) {
	const fromStart, noLimit = 0, 0
	for _, id := range w.ids {
		past, _ := hub.Read(ctx, id, fromStart, noLimit) // if Redis is unavailable, the later subscription reports it
		if w.after > 0 {
			past = slices.DeleteFunc(past, func(ev notifier.Event) bool { return ev.ID > w.after })
			ends.note(past)
		}
		if !show.IsTable() {
			show.Past(past...)
		}
	}
}

// showAbsent shows the workflows that have had no event.
func (w *watchCommand) showAbsent(show display, ends endings) (err error) {
	for _, id := range w.ids {
		if ends.byID[id] == nil {
			err = errors.Join(err, show.Absent(id, "not started yet, in namespace "+w.TemporalNamespace+", or its events are gone"))
		}
	}
	return err
}

// withWaiting returns first, followed by the events that are already in the channel, so that they are drawn together.
func withWaiting(first notifier.Event, events <-chan notifier.Event) []notifier.Event {
	burst := []notifier.Event{first}
	for range len(events) {
		burst = append(burst, <-events)
	}
	return burst
}

// receiveUntil returns the events that arrive before a deadline.
func receiveUntil(deadline time.Time, events <-chan notifier.Event) (received []notifier.Event) {
	expired := time.After(time.Until(deadline))
	for {
		select {
		case ev := <-events:
			received = append(received, ev)
		case <-expired:
			return received
		}
	}
}

// news has the channels that merge the subscriptions of all watched workflows, so that one goroutine can display them.
type news struct {
	events      chan notifier.Event
	inspections chan inspection
	failed      chan error // why a subscription has ended
}

type inspection struct {
	view.Inspection
	workflowID string
}

// subscribe subscribes to the workflows until ctx ends.
func (w *watchCommand) subscribe(ctx context.Context, hub *notifier.Hub, opts []notifier.SubscribeOption) (news, error) {
	opts = append(opts, notifier.WithStatusSource(w.source.OrNone()))
	n := news{events: make(chan notifier.Event, maxBurst), inspections: make(chan inspection), failed: make(chan error, len(w.ids))}
	inspector := view.NewInspector(w.source.OrNone(), private.Of(hub).Sources.IsThrottled)
	for _, id := range w.ids {
		sub, err := hub.Subscribe(ctx, id, opts...)
		if err != nil {
			return n, err
		}
		go n.forward(ctx, id, sub, inspector.Watch(ctx, id))
	}
	return n, nil
}

// forward sends one workflow's events and inspections to the channels of n, until the subscription ends.
func (n news) forward(ctx context.Context, workflowID string, sub *notifier.Subscription, inspections <-chan view.Inspection) {
	for {
		select {
		case ev, open := <-sub.Events():
			if !open {
				if ctx.Err() == nil {
					n.failed <- sub.Err()
				}
				return
			}
			send(ctx, n.events, ev)
		case latest := <-inspections:
			send(ctx, n.inspections, inspection{latest, workflowID})
		}
	}
}

// send sends a value, unless ctx ends first.
func send[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}

// refreshAllEvery is the refresh interval of watch --all. It is longer than refreshEvery, since each refresh sorts all
// workflows.
const refreshAllEvery = 2 * refreshEvery

// followAll shows all workflows until ctx is done. A table shows a summary of each workflow; other displays print each
// event.
func (w *watchCommand) followAll(ctx context.Context, hub *notifier.Hub, show display) (err error) {
	listening, stop := context.WithCancel(ctx)
	defer stop()
	events := make(chan notifier.Event, maxBurst)
	options := notifier.OverviewOptions{StatusSource: w.source.OrNone()}
	if !show.IsTable() {
		options.OnEvent = func(ev notifier.Event) { send(listening, events, ev) }
	}
	overview := hub.Overview(listening, options)

	refresh := time.NewTicker(refreshAllEvery)
	defer refresh.Stop()
	deadline := time.Now().Add(w.Timeout)
	for err == nil {
		select {
		case ev := <-events:
			err = show.Draw(withWaiting(ev, events)...)
		case <-refresh.C:
			failure := failureToLoad(overview, deadline)
			if failure != nil && ctx.Err() == nil {
				return fmt.Errorf("read the workflows: %w", failure)
			}
			err = w.showOverview(overview, show)
		case <-ctx.Done(): // the usual end of watch --all
			return nil
		}
	}
	return err
}

// failureToLoad returns the error that has kept the overview from its first load of the workflows, or nil if watch
// should continue. Before the first load, watch tolerates an outage until deadline. After the first load, it tolerates
// any error indefinitely.
func failureToLoad(overview *notifier.Overview, deadline time.Time) error {
	failure := overview.Err()
	keepsWaiting := errors.Is(failure, notifier.ErrUnavailable) && time.Now().Before(deadline)
	if keepsWaiting || overview.Loaded() {
		return nil
	}
	return failure
}

func (w *watchCommand) showOverview(overview *notifier.Overview, show display) error {
	outage := overview.Outage()
	// Line-by-line output needs the summaries only during an outage, to count the tasks that wait for Redis.
	if show.IsTable() || outage.Away {
		show.SetWorkflows(overview.Summaries())
	}
	return show.Refresh(outage, w.source.Failure())
}
