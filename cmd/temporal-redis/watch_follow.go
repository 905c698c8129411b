package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

const (
	// refreshEvery is how often clocks and the state of the connections are shown.
	refreshEvery = 250 * time.Millisecond
	// absentAfter is how long no event of a workflow comes before watch says that it waits.
	absentAfter = time.Second
	// settleTime is how long tasks may report their end after the workflow's.
	settleTime = 200 * time.Millisecond
)

// news is what the subscriptions to several workflows tell.
type news struct {
	events  chan notifier.Event
	workers chan workerNews
	failed  chan error // why a subscription has ended
}

// workerNews is an answer of notifier.WatchWorkers.
type workerNews struct{ workflowID, queue string }

// follow shows the events of the workflows until these have ended.
func (w *watchCommand) follow(ctx context.Context, hub *notifier.Hub, show display) error {
	listening, stop := context.WithCancel(ctx)
	defer stop()
	ends := endings{ids: w.ids, byID: make(map[string]*notifier.Workflow)}
	for _, id := range w.ids {
		past, _ := hub.Read(ctx, id, 0, 0) // if Redis is away, the subscription reads them later
		if w.after > 0 {
			ends.note(slices.DeleteFunc(past, func(ev notifier.Event) bool { return ev.ID > w.after }))
		} else {
			show.Past(past...)
		}
	}
	next, err := w.subscribe(listening, hub)
	if err != nil {
		return err
	}
	refresh := time.NewTicker(refreshEvery)
	defer refresh.Stop()
	absent, lastEvent := time.After(absentAfter), time.Now()
	for err == nil {
		select {
		case ev := <-next.events:
			burst := withWaiting(ev, next.events)
			ends.note(burst)
			lastEvent = time.Now()
			err = show.Draw(burst...)
		case told := <-next.workers:
			err = show.NoWorker(told.workflowID, told.queue)
		case <-absent:
			for _, id := range w.ids {
				if ends.byID[id] == nil {
					err = errors.Join(err, show.Absent(id, "not started yet, in namespace "+w.temporal))
				}
			}
		case <-refresh.C:
			err = show.Refresh(hub.Outage(), w.source.failure())
			ended, result := ends.result()
			if err == nil && ended && time.Since(lastEvent) > settleTime {
				return result
			}
		case err = <-next.failed:
		case <-ctx.Done():
			return errors.New("interrupted before the workflow ended")
		}
	}
	return err
}

// withWaiting returns an event and those that are waiting, so that they are drawn together.
func withWaiting(first notifier.Event, events <-chan notifier.Event) []notifier.Event {
	burst := []notifier.Event{first}
	for range len(events) {
		burst = append(burst, <-events)
	}
	return burst
}

// subscribe subscribes to the workflows until ctx ends.
func (w *watchCommand) subscribe(ctx context.Context, hub *notifier.Hub) (news, error) {
	opts := []notifier.SubscribeOption{notifier.WithStatusSource(w.source.orNone())}
	if w.after > 0 {
		opts = append(opts, notifier.After("", w.after))
	}
	n := news{events: make(chan notifier.Event, 64), workers: make(chan workerNews), failed: make(chan error, len(w.ids))}
	for _, id := range w.ids {
		sub, err := hub.Subscribe(ctx, id, opts...)
		if err != nil {
			return n, err
		}
		go n.forward(ctx, id, sub, notifier.WatchWorkers(ctx, w.source.orNone(), id))
	}
	return n, nil
}

// forward passes on what is told about one workflow, until its subscription ends.
func (n news) forward(ctx context.Context, workflowID string, sub *notifier.Subscription, queues <-chan string) {
	for {
		select {
		case ev, open := <-sub.Events():
			if open {
				send(ctx, n.events, ev)
				continue
			}
			if ctx.Err() == nil {
				n.failed <- sub.Err()
			}
			return
		case queue := <-queues:
			send(ctx, n.workers, workerNews{workflowID, queue})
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

// followAll shows all workflows until ctx ends: in a table their summaries, and else their events.
func (w *watchCommand) followAll(ctx context.Context, hub *notifier.Hub, show display) (err error) {
	listening, stop := context.WithCancel(ctx)
	defer stop()
	events := make(chan notifier.Event, 64)
	options := notifier.OverviewOptions{StatusSource: w.source.orNone()}
	if !show.IsTable() {
		options.OnEvent = func(ev notifier.Event) { send(listening, events, ev) }
	}
	overview := hub.Overview(listening, options)
	refresh := time.NewTicker(2 * refreshEvery) // it sorts all workflows
	defer refresh.Stop()
	began := time.Now()
	for err == nil {
		select {
		case ev := <-events:
			err = show.Draw(withWaiting(ev, events)...)
		case <-refresh.C:
			failure := overview.Err()
			mayPass := errors.Is(failure, notifier.ErrUnavailable) && time.Since(began) < w.timeout
			if failure != nil && !mayPass && !overview.Loaded() && ctx.Err() == nil {
				return fmt.Errorf("read the workflows: %w", failure)
			}
			outage := overview.Outage()
			if show.IsTable() || outage.Away { // lines only count the tasks that wait
				show.SetWorkflows(overview.Summaries())
			}
			err = show.Refresh(outage, w.source.failure())
		case <-ctx.Done(): // it ends that way
			return nil
		}
	}
	return err
}
