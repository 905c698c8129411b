package testsuite

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// environmentNamespace is the Temporal namespace of the SDK's test environments.
const environmentNamespace = "default-test-namespace"

// deadlockTimeout is the default of DeadlockDetectionTimeout here: how long workflow code may run
// without yielding.
const deadlockTimeout = 10 * time.Second

// closeTimeout is the timeout for closing an environment whose options have no FlushTimeout.
const closeTimeout = 10 * time.Second

// harness has the fields and methods that both environments share.
type harness struct {
	t        testing.TB
	plugin   *worker.Plugin
	store    *redisstate.Store
	worker   sdkworker.Options
	ownRedis *ownRedis // nil if the test supplies its own Redis URL or client

	sessions *redisstate.Sessions
	counters *redisstate.Counters

	limitCalls limitCalls
}

func newHarness(t testing.TB, o Options) *harness {
	t.Helper()
	h := &harness{t: t}
	if o.Plugin.Redis.URL == "" && o.Plugin.Redis.Client == nil {
		const noRetries = -1 // the backoff between retries would take real time
		h.ownRedis = startRedis(t)
		o.Plugin.Redis.URL = h.ownRedis.url()
		o.Plugin.Redis.MaxRetries = cmp.Or(o.Plugin.Redis.MaxRetries, noRetries)
	}
	h.plugin = startPlugin(t, withTestDefaults(t, o.Plugin))

	var err error
	h.store, err = h.plugin.Store(t.Context())
	check(t, err)
	h.sessions, err = h.plugin.Sessions(t.Context())
	check(t, err)
	h.counters, err = h.plugin.Counters(t.Context())
	check(t, err)

	if h.ownRedis != nil { // stop the memory monitor, which would warn that the embedded Redis has no memory limit
		publisher, err := h.plugin.Publisher(t.Context())
		check(t, err)
		private.Of(publisher).Memory.Stop()
	}

	h.worker = cancelLeftovers(t, h.forWorker(o.Worker), cmp.Or(o.Plugin.FlushTimeout, closeTimeout))
	return h
}

// forWorker adds the plugin and the recording of Spend and Backoff to the options of a worker.
func (h *harness) forWorker(o sdkworker.Options) sdkworker.Options {
	o.DeadlockDetectionTimeout = cmp.Or(o.DeadlockDetectionTimeout, deadlockTimeout)
	o.Plugins = append([]sdkworker.Plugin{h.plugin}, o.Plugins...)
	background := cmp.Or(o.BackgroundActivityContext, context.Background())
	o.BackgroundActivityContext = limits.NewContext(background, &h.limitCalls)
	return o
}

// withTestDefaults sets the defaults that Options.Plugin describes.
func withTestDefaults(t testing.TB, o worker.Options) worker.Options {
	t.Helper()
	o.TemporalNamespace = cmp.Or(o.TemporalNamespace, environmentNamespace)
	if o.Environment == nil {
		o.Environment = func(string) (string, bool) { return "", false }
	}
	if telemetry.FirstRegistry(o.Registerer) == nil {
		o.Registerer = prometheus.NewRegistry()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.NewTextHandler(outputOf(t), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	if o.Pause.Hold == interceptors.Default && o.Pause.HoldFor == 0 {
		o.Pause.Hold = interceptors.Off
	}
	return o
}

// startPlugin returns a plugin, and closes it at the end of the test.
func startPlugin(t testing.TB, o worker.Options) *worker.Plugin {
	t.Helper()
	plugin, err := worker.NewPlugin(o)
	check(t, err)
	timeout := closeTimeout
	if o.FlushTimeout > 0 {
		timeout = o.FlushTimeout
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		err := plugin.Close(ctx)
		if errors.Is(err, redisstate.ErrUnavailable) { // the test has stopped Redis
			t.Logf("testsuite: %v", err)
		} else if err != nil {
			t.Errorf("testsuite: %v", err)
		}
	})
	return plugin
}

// Plugin returns the plugin of the environment.
func (h *harness) Plugin() *worker.Plugin { return h.plugin }

// Store returns the environment's config store.
func (h *harness) Store() *redisstate.Store { return h.store }

// Session returns the session of a run in the environment, which the run's activities share.
func (h *harness) Session(workflowID, runID string) *redisstate.Session {
	h.t.Helper()
	session, err := h.sessions.Open(redisstate.ExecutionID(workflowID, runID))
	check(h.t, err)
	return session
}

// Counters returns the environment's counters and gauges.
func (h *harness) Counters() *redisstate.Counters { return h.counters }

// Spent returns the sum of the tokens that activities have passed to Spend. In a test environment, Spend and Backoff
// always succeed and delay nothing.
func (h *harness) Spent() int {
	spent, _ := h.limitCalls.recorded()
	return spent
}

// Backoffs returns the durations that activities have passed to Backoff, in the order of the calls. See Spent.
func (h *harness) Backoffs() []time.Duration {
	_, backoffs := h.limitCalls.recorded()
	return backoffs
}

// SaveConfigs saves configs, as a program does before it starts a workflow. It fails the test if
// that fails.
func (h *harness) SaveConfigs(entries ...redisstate.Entry) []redisstate.Ref {
	h.t.Helper()
	refs, err := h.store.Set(h.t.Context(), entries...)
	check(h.t, err)
	return refs
}

// Events returns the events of a workflow, from the start of its log to the first one for which last returns true.
// It fails the test if ctx is done before that. The default id of workflows in Temporal's test environment is
// "default-test-workflow-id".
func (h *harness) Events(ctx context.Context, workflowID string, last func(notifier.Event) bool) []notifier.Event {
	h.t.Helper()
	hub, err := h.plugin.Subscriber(ctx)
	check(h.t, err)
	sub, err := hub.Subscribe(ctx, workflowID, notifier.FromStart())
	check(h.t, err)
	defer sub.Close()
	var events []notifier.Event
	for {
		select {
		case ev, ok := <-sub.Events():
			if !ok {
				h.t.Fatalf("testsuite: the subscription ended: %v; got %d events", sub.Err(), len(events))
			}
			events = append(events, ev)
			if last(ev) {
				return events
			}
		case <-ctx.Done():
			h.t.Fatalf("testsuite: %v while waiting for an event; got %v", context.Cause(ctx), events)
		}
	}
}

// HoldLock holds the lock with the given name (see interceptors.WithLock) until release is called or the test ends.
// Activities and calls of RunLocked that need it wait in virtual time, as in an outage:
//
//	release := env.HoldLock("customer/acme")
//	env.RegisterDelayedCallback(release, 10*time.Minute)
//
// If the test stops Redis, call release after StartRedis. A release during an outage is retried in real time, which can
// take hours of virtual time.
//
// HoldLock fails the test if it cannot acquire the lock within 10 s.
func (h *harness) HoldLock(name string) (release func()) {
	h.t.Helper()
	return h.occupy(name, leasesOfALock)
}

// HoldLimit holds all n permits of the limit with the given name (see interceptors.WithLimit). See HoldLock.
func (h *harness) HoldLimit(name string, n int) (release func()) {
	h.t.Helper()
	leases := max(n, 1) // if n is invalid, Acquire reports it
	return h.occupy(name, leases, locking.WithPlaces(n))
}

const leasesOfALock = 1

// occupy acquires a number of leases on a resource.
func (h *harness) occupy(name string, leases int, options ...locking.Option) (release func()) {
	h.t.Helper()
	locks, err := h.plugin.Locks(h.t.Context())
	check(h.t, err)
	var held []*locking.Lease
	release = func() {
		for _, lease := range held {
			_ = lease.Release(context.Background()) // the test may have stopped or flushed Redis
		}
	}
	h.t.Cleanup(release)

	// The owner has no workflow. That tells the interceptors that a test holds the lock.
	options = append(options, locking.WithOwner(locking.Owner{Task: "the test"}), locking.WithWait(10*time.Second))
	for range leases {
		lease, err := locks.Acquire(h.t.Context(), name, options...)
		check(h.t, err)
		held = append(held, lease)
	}
	return release
}

// FlushRedis deletes all data in the environment's Redis, like FLUSHALL, and the configs in the process's memory, as on a
// new worker. Call it to test whether Options.Source regenerates the configs. FlushRedis fails the test if Plugin.Redis
// selects another Redis.
func (h *harness) FlushRedis() {
	h.t.Helper()
	h.requireOwnRedis("FlushRedis").server.FlushAll()
	private.Of(h.store).Near.Clear()
}

// StopRedis simulates an outage of the environment's Redis until StartRedis: it resets connections
// at their next command, and keeps the data. Call it from the test, from an activity, or at a
// point of a workflow's virtual time:
//
//	env.RegisterDelayedCallback(env.StopRedis, time.Minute)
//	env.RegisterDelayedCallback(env.StartRedis, 11*time.Minute)
//
// Activities wait for Redis in virtual time, and resume after it is back, with a delay of at most a tenth of the
// time they waited. Calls of stores in an activity's code fail instead, unless Plugin.Pause.Hold is On.
// StopRedis fails the test if Plugin.Redis selects another Redis.
func (h *harness) StopRedis() {
	h.t.Helper()
	h.requireOwnRedis("StopRedis").stop()
}

// StartRedis ends the outage that StopRedis started.
func (h *harness) StartRedis() {
	h.t.Helper()
	h.requireOwnRedis("StartRedis").start()
}

func (h *harness) requireOwnRedis(op string) *ownRedis {
	h.t.Helper()
	if h.ownRedis == nil {
		h.t.Fatalf("testsuite: %s is for the environment's own Redis; leave Plugin.Redis.URL and Client unset", op)
	}
	return h.ownRedis
}

// check fails the test if there is an error.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("testsuite: %v", err)
	}
}
