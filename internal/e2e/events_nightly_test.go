//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// failOver replaces a master of Redis.
type failOver func(context.Context) error

func startSentinel(t *testing.T) (url string, _ failOver) {
	group := redistest.StartSentinel(t)
	return group.URL(), func(ctx context.Context) error {
		_, err := group.Failover(ctx)
		return err
	}
}

func startCluster(t *testing.T) (url string, _ failOver) {
	cluster := redistest.StartCluster(t)
	return cluster.URL(), func(ctx context.Context) error {
		slot, err := cluster.Slot(ctx, "workflow:w")
		if err != nil {
			return err
		}
		_, _, err = cluster.KillMaster(ctx, slot)
		return err
	}
}

// Events continue after a failover. A gap event reports those that it lost, and the last
// status arrives.
func TestEventsContinueAfterAFailover(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) (string, failOver){"sentinel": startSentinel, "cluster": startCluster} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			url, replaceMaster := start(t)
			publisher, err := newSetup(t, url).plugin.Publisher(ctx)
			must(t, err)
			hub, err := newSetup(t, url).plugin.Subscriber(ctx)
			must(t, err)
			sub, err := hub.Subscribe(ctx, "w")
			must(t, err)

			var published int32
			group, ctx := errgroup.WithContext(ctx)
			group.Go(func() (err error) {
				published, err = publishThrough(ctx, publisher, replaceMaster)
				return err
			})
			var seen, gaps int32
			group.Go(func() (err error) {
				seen, gaps, err = receiveNumbered(ctx, sub.Events())
				return err
			})
			must(t, group.Wait())

			if seen != published {
				t.Errorf("got %d as the last event; want %d", seen, published)
			}
			t.Logf("%d events, %d gaps", published, gaps)
		})
	}
}

// publishThrough publishes numbered events before, during and after a failover, and then the end of
// the workflow. It returns the last number.
func publishThrough(ctx context.Context, publisher notifier.Publisher, replaceMaster failOver) (last int32, err error) {
	const before, after = 100, 500 // events
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	publish := func(count int) error {
		for range count {
			<-tick.C
			last++
			event := notifier.Event{WorkflowID: "w", RunID: "r", TaskID: "a", Attempt: last, Status: notifier.StatusRunning}
			if err := publisher.Publish(event); err != nil {
				return err
			}
		}
		return nil
	}

	if err := publish(before); err != nil {
		return last, err
	}
	replaced := make(chan error, 1)
	go func() { replaced <- replaceMaster(ctx) }()
	for len(replaced) == 0 {
		if err := publish(1); err != nil {
			return last, err
		}
	}
	if err := <-replaced; err != nil {
		return last, err
	}
	if err := publish(after); err != nil {
		return last, err
	}
	return last, publisher.Publish(notifier.Event{WorkflowID: "w", RunID: "r", Status: notifier.StatusSuccess, Final: true})
}

// receiveNumbered receives the events of publishThrough, and returns the highest number. Numbers may be
// missing only after a gap event.
func receiveNumbered(ctx context.Context, events <-chan notifier.Event) (highest, gaps int32, err error) {
	for {
		var ev notifier.Event
		select {
		case ev = <-events:
		case <-ctx.Done():
			return highest, gaps, fmt.Errorf("after %d events: %w", highest, ctx.Err())
		}

		switch {
		case ev.Kind == notifier.KindGap:
			gaps++
		case ev.EndsWorkflow():
			return highest, gaps, nil
		case ev.OfWorkflow(): // it has no number
		case gaps == 0 && ev.Attempt != highest+1:
			return highest, gaps, fmt.Errorf("event %d came after %d without a gap event", ev.Attempt, highest)
		default:
			highest = max(highest, ev.Attempt)
		}
	}
}
