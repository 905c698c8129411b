//go:build integration && nightly

package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// Events continue after a fail-over. A gap event reports those that it lost, and the last
// status arrives.
func TestEventsContinueAfterAFailover(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (url string, failover func(context.Context) error){
		"sentinel": func(t *testing.T) (string, func(context.Context) error) {
			g := redistest.StartSentinel(t)
			return g.URL(), func(ctx context.Context) error { _, err := g.Failover(ctx); return err }
		},
		"cluster": func(t *testing.T) (string, func(context.Context) error) {
			g := redistest.StartCluster(t)
			return g.URL(), func(ctx context.Context) error {
				slot, err := g.Slot(ctx, "workflow:w")
				if err == nil {
					_, _, err = g.KillMaster(ctx, slot)
				}
				return err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			url, failover := start(t)
			publisher, err := newSetup(t, url, nil).plugin.Publisher(ctx)
			must(t, err)
			hub, err := newSetup(t, url, nil).plugin.Subscriber(ctx)
			must(t, err)
			sub, err := hub.Subscribe(ctx, "w")
			must(t, err)

			const before, after = 100, 500 // events
			tick := time.NewTicker(2 * time.Millisecond)
			defer tick.Stop()
			over := make(chan error, 1)
			published, last, seen, gaps := int32(0), int32(-1), int32(0), 0
			for ended := false; !ended; {
				select {
				case <-tick.C:
					if published == last {
						continue
					}
					published++
					must(t, publisher.Publish(notifier.Event{WorkflowID: "w", RunID: "r", TaskID: "a", Attempt: published, Status: notifier.StatusRunning}))
					switch published {
					case before:
						go func() { over <- failover(ctx) }()
					case last:
						must(t, publisher.Publish(notifier.Event{WorkflowID: "w", RunID: "r", Status: notifier.StatusSuccess, Final: true}))
					}
				case err := <-over:
					must(t, err)
					last = published + after
				case ev := <-sub.Events():
					switch {
					case ev.Kind == notifier.KindGap:
						gaps++
					case ev.OfWorkflow():
						ended = ev.EndsWorkflow()
					case gaps == 0 && ev.Attempt != seen+1:
						t.Fatalf("event %d came after %d without a gap event", ev.Attempt, seen)
					default:
						seen = max(seen, ev.Attempt)
					}
				case <-ctx.Done():
					t.Fatalf("got %d events; want %d", seen, published)
				}
			}
			if seen != last {
				t.Errorf("got %d as the last event; want %d", seen, last)
			}
			t.Logf("%d events, %d gaps", last, gaps)
		})
	}
}
