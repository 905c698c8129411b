package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// refreshAllEvery is longer than refreshEvery, since each refresh sorts all workflows.
const refreshAllEvery = 2 * refreshEvery

// followAll shows all workflows until ctx ends: in a table their summaries, and else their events.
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
	deadline := time.Now().Add(w.timeout)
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

// failureToLoad returns why an overview has never read the workflows, or nil if watch should continue. Watch waits for the
// end of an outage until the deadline, and without limit once the overview has loaded.
func failureToLoad(overview *notifier.Overview, deadline time.Time) error {
	failure := overview.Err()
	mayPass := errors.Is(failure, notifier.ErrUnavailable) && time.Now().Before(deadline)
	if mayPass || overview.Loaded() {
		return nil
	}
	return failure
}

func (w *watchCommand) showOverview(overview *notifier.Overview, show display) error {
	outage := overview.Outage()
	if show.IsTable() || outage.Away { // lines need the workflows only to count the tasks that wait in an outage
		show.SetWorkflows(overview.Summaries())
	}
	return show.Refresh(outage, w.source.Failure())
}
