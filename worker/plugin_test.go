package worker_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func storeOf(t *testing.T, plugin *worker.Plugin) *redisstate.Store {
	t.Helper()
	store, err := plugin.Store(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestPlugin_on_both_client_and_worker_acts_once(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	w := newWorker(t, plugin)
	if err := w.startAround(w.start); err != nil {
		t.Fatal(err)
	}
	want := []string{
		activities.PinConfigsName, activities.DeleteConfigsName, activities.ExtendConfigsName,
		hold.AcquireActivity, hold.ReleaseActivity, hold.AwaitActivity,
	}
	if !slices.Equal(w.activities, want) {
		t.Errorf("got the activities %v; want %v", w.activities, want)
	}

	w.stop()
	if err := plugin.Close(t.Context()); !errors.Is(err, worker.ErrWorkersRunning) {
		t.Errorf("Close after the first of two stops: got %v; want ErrWorkersRunning", err)
	}
	w.stop()
	w.stop() // one more call does nothing
}

func TestPlugin_forgets_workers_that_have_stopped(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	configure := sdkworker.PluginConfigureWorkerOptions{WorkerInstanceKey: "one", TaskQueue: "q", WorkerOptions: new(sdkworker.Options)}
	if err := plugin.ConfigureWorker(t.Context(), configure); err != nil || plugin.Workers() != 1 {
		t.Fatalf("got %d workers, %v; want 1", plugin.Workers(), err)
	}
	plugin.StopWorker(t.Context(), sdkworker.PluginStopWorkerOptions{WorkerInstanceKey: "one"}, func(context.Context, sdkworker.PluginStopWorkerOptions) {})
	if got := plugin.Workers(); got != 0 {
		t.Errorf("the plugin remembers %d workers; want none", got)
	}
}

func TestPlugin_can_be_closed_after_a_failed_start(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	w := newWorker(t, plugin)
	boom := errors.New("boom")
	if err := w.startAround(func() error { return boom }); !errors.Is(err, boom) {
		t.Fatalf("start: got %v; want %v", err, boom)
	}

	w.stop() // the SDK still calls the plugin in a later Stop
	if err := plugin.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestPlugin_keeps_an_embedded_Redis_when_the_worker_restarts(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	w := startWorker(t, plugin)
	store := storeOf(t, plugin)
	if _, err := store.Set(t.Context(), redisstate.Entry{ID: "kept", Value: map[string]int{"a": 1}}); err != nil {
		t.Fatal(err)
	}

	w.stop()
	if err := w.start(); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Get(t.Context(), redisstate.ID("kept")); err != nil {
		t.Error(err)
	}
}

func TestPlugin_returns_ErrClosed_after_Close(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	if err := plugin.Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	if _, err := plugin.Store(t.Context()); !errors.Is(err, worker.ErrClosed) {
		t.Errorf("Store: got %v; want ErrClosed", err)
	}
	if err := newWorker(t, plugin).start(); !errors.Is(err, worker.ErrClosed) {
		t.Errorf("start: got %v; want ErrClosed", err)
	}
}

func TestRedis_stays_open_from_the_first_use_until_Close(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, optionsFor(mini.Start(t).Addr()))
	w := startWorker(t, plugin)
	store := storeOf(t, plugin)
	entry := redisstate.Entry{ID: "a", Value: 1}

	w.stop()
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
	plugin := newPlugin(t, optionsFor(mini.Start(t).Addr()))
	w := startWorker(t, plugin)
	var endIsKnown atomic.Bool
	plugin.GoEnding(func(context.Context) {
		<-time.After(50 * time.Millisecond)
		endIsKnown.Store(true)
	})

	w.stop()
	if !endIsKnown.Load() {
		t.Error("Stop returned before the end was known")
	}
}

// Programs end with an error if Close returns one, and a stop in an outage is none.
func TestClose_does_not_report_the_events_that_the_stop_has_given_up(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	o := optionsFor(server.Addr())
	o.FlushTimeout = 50 * time.Millisecond
	log := captureLog(&o)
	plugin := newPlugin(t, o)
	w := startWorker(t, plugin)
	publisher, err := plugin.Publisher(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	server.Close()
	awaitOutage(t, plugin)
	if err := publisher.Publish(notifier.Event{WorkflowID: "order", Status: notifier.StatusRunning}); err != nil {
		t.Fatal(err)
	}

	w.stop()
	wantLoggedOnce(t, log, "status events did not reach Redis within Options.FlushTimeout")
	if err := plugin.Close(t.Context()); err != nil {
		t.Errorf("got %v; want no error", err)
	}
}
