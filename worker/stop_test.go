package worker

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, leak.DeadDial())
}

func TestRedis_stays_open_from_the_first_use_until_Close(t *testing.T) {
	t.Parallel()
	plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + mini.Start(t).Addr()}})
	store, entry := plugin.rt.store, redisstate.Entry{ID: "a", Value: 1}
	plugin.stop(t.Context(), "a")
	if _, err := store.Set(t.Context(), entry); err != nil {
		t.Errorf("got %v after the last worker has stopped; want no error", err)
	}
	if err := plugin.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Set(t.Context(), entry); !errors.Is(err, redisstate.ErrClosed) {
		t.Errorf("got %v after Close; want ErrClosed", err)
	}
}

// After a workflow's code has returned, the plugin asks Temporal how it ended. Programs close the
// client after Stop, which would leave the workflow RUNNING in lists.
func TestStop_waits_for_the_ends_of_workflows(t *testing.T) {
	t.Parallel()
	plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + mini.Start(t).Addr()}})
	_, release, err := workerHost{plugin}.Enter()
	if err != nil {
		t.Fatal(err)
	}
	var known atomic.Bool
	time.AfterFunc(50*time.Millisecond, func() { known.Store(true); release() })
	plugin.stop(t.Context(), "a")
	if !known.Load() {
		t.Error("Stop returned before the end was known")
	}
}

// Programs end with an error if Close returns one, and a stop in an outage is none.
func TestClose_does_not_report_the_events_that_the_stop_has_given_up(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + server.Addr()}, FlushTimeout: 50 * time.Millisecond})
	server.Close()
	awaitAvailable(t, plugin.rt, false)
	if err := plugin.rt.publisher.Publish(notifier.Event{WorkflowID: "order", Status: notifier.StatusRunning}); err != nil {
		t.Fatal(err)
	}
	plugin.stop(t.Context(), "a")
	if err := plugin.Close(t.Context()); err != nil {
		t.Errorf("got %v; want no error", err)
	}
}
