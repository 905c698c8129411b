package testsuite

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Options are the settings of a test environment. The zero value works.
type Options struct {
	// Plugin are the plugin's options. Fields that are not set default to a new embedded Redis, a
	// new registry, no environment variables, a logger that writes warnings to the test's output,
	// and Pause.Hold Off: Temporal's test environments skip time only between attempts, so an
	// attempt would wait for Redis in real time.
	Plugin worker.Options
	// Worker are the options of Temporal's worker, to which the environment adds the plugin. Its
	// DeadlockDetectionTimeout defaults to 10 s instead of 1 s, since an overloaded test machine
	// would look like a deadlock.
	Worker sdkworker.Options
}

// environmentNamespace is the Temporal namespace of the SDK's test environments.
const environmentNamespace = "default-test-namespace"

// deadlockTimeout is the default of DeadlockDetectionTimeout here: how long workflow code may run
// without yielding.
const deadlockTimeout = 10 * time.Second

// closeTimeout limits the closing of an environment whose options have no FlushTimeout.
const closeTimeout = 10 * time.Second

// harness has the fields and methods that both environments share.
type harness struct {
	t        testing.TB
	plugin   *worker.Plugin
	store    *redisstate.Store
	worker   sdkworker.Options
	ownRedis *ownRedis // nil: the test uses another Redis

	sessions *redisstate.Sessions
	counters *redisstate.Counters
}

// check fails the test if there is an error.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("testsuite: %v", err)
	}
}

func newHarness(t testing.TB, o Options) *harness {
	t.Helper()
	if o.Plugin.Environment == nil {
		o.Plugin.Environment = func(string) (string, bool) { return "", false }
	}
	var own *ownRedis
	if o.Plugin.Redis.URL == "" && o.Plugin.Redis.Client == nil {
		own = startRedis(t)
		o.Plugin.Redis.URL = own.url()
		o.Plugin.Redis.MaxRetries = cmp.Or(o.Plugin.Redis.MaxRetries, -1) // their pauses take real time
	}
	if o.Plugin.TemporalNamespace == "" {
		o.Plugin.TemporalNamespace = environmentNamespace
	}
	if o.Plugin.Registerer == nil {
		o.Plugin.Registerer = prometheus.NewRegistry()
	}
	if o.Plugin.Logger == nil {
		o.Plugin.Logger = slog.New(slog.NewTextHandler(outputOf(t), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	if p := &o.Plugin.Pause; p.Hold == interceptors.Default && p.HoldFor == 0 {
		p.Hold = interceptors.Off
	}
	plugin, err := worker.NewPlugin(o.Plugin)
	check(t, err)
	closeLimit := closeTimeout
	if o.Plugin.FlushTimeout > 0 {
		closeLimit = o.Plugin.FlushTimeout
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeLimit)
		defer cancel()
		switch err := plugin.Close(ctx); {
		case errors.Is(err, redisstate.ErrUnavailable): // the test has stopped Redis
			t.Logf("testsuite: %v", err)
		case err != nil:
			t.Errorf("testsuite: %v", err)
		}
	})
	store, err := plugin.Store(t.Context())
	check(t, err)
	sessions, err := plugin.Sessions(t.Context())
	check(t, err)
	counters, err := plugin.Counters(t.Context())
	check(t, err)
	if o.Worker.DeadlockDetectionTimeout == 0 {
		o.Worker.DeadlockDetectionTimeout = deadlockTimeout
	}
	o.Worker.Plugins = append([]sdkworker.Plugin{plugin}, o.Worker.Plugins...)
	return &harness{t: t, plugin: plugin, store: store, worker: o.Worker, ownRedis: own, sessions: sessions, counters: counters}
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

// SaveConfigs saves configs, as a program does before it starts a workflow. It fails the test if
// that fails.
func (h *harness) SaveConfigs(entries ...redisstate.Entry) []redisstate.Ref {
	h.t.Helper()
	refs, err := h.store.Set(h.t.Context(), entries...)
	check(h.t, err)
	return refs
}

// FlushRedis deletes all data in the environment's Redis, like FLUSHALL. Call it from an activity
// to test whether Options.Source regenerates the configs. The process still has configs in memory
// that it has read by reference, unless Plugin.Redis.NearCacheBytes is -1. FlushRedis fails the
// test if Plugin.Redis selects another Redis.
func (h *harness) FlushRedis() {
	h.t.Helper()
	h.requireOwnRedis("FlushRedis").server.FlushAll()
}

// StopRedis simulates an outage of the environment's Redis until StartRedis: it resets connections
// at their next command, and keeps the data. Call it from the test, from an activity, or at a
// point of a workflow's virtual time:
//
//	env.RegisterDelayedCallback(env.StopRedis, time.Minute)
//	env.RegisterDelayedCallback(env.StartRedis, 11*time.Minute)
//
// Activities wait for Redis in virtual time, and go on at most a tenth of their wait after it is
// back. StopRedis fails the test if Plugin.Redis selects another Redis.
func (h *harness) StopRedis() {
	h.t.Helper()
	h.requireOwnRedis("StopRedis").stop()
}

// StartRedis ends the outage that StopRedis began.
func (h *harness) StartRedis() {
	h.t.Helper()
	h.requireOwnRedis("StartRedis").start()
}

// HoldLock takes the lock that interceptors.WithLock names, until release is called or the test ends.
// Activities that need it wait in virtual time, as in an outage:
//
//	release := env.HoldLock("customer/acme")
//	env.RegisterDelayedCallback(release, 10*time.Minute)
//
// It fails the test if the lock stays taken for 10 s.
func (h *harness) HoldLock(name string) (release func()) {
	h.t.Helper()
	return h.hold(name, 1)
}

// HoldLimit takes all n places of the limit that interceptors.WithLimit names. See HoldLock.
func (h *harness) HoldLimit(name string, n int) (release func()) {
	h.t.Helper()
	return h.hold(name, max(n, 1), locking.WithPlaces(n))
}

// hold acquires so many leases of a resource.
func (h *harness) hold(name string, leases int, options ...locking.Option) (release func()) {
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
	// The interceptors know a test by an owner without a workflow.
	options = append(options, locking.WithOwner(locking.Owner{Task: "the test"}), locking.WithWait(10*time.Second))
	for range leases {
		lease, err := locks.Acquire(h.t.Context(), name, options...)
		check(h.t, err)
		held = append(held, lease)
	}
	return release
}

func (h *harness) requireOwnRedis(op string) *ownRedis {
	h.t.Helper()
	if h.ownRedis == nil {
		h.t.Fatalf("testsuite: %s is for the environment's own Redis; leave Plugin.Redis.URL and Client unset", op)
	}
	return h.ownRedis
}

// Events returns the events of a workflow, from the start of its log to the first one for which
// last returns true. It fails the test if ctx ends before that. The default id of workflows in
// Temporal's test environment is "default-test-workflow-id".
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

// WorkflowEnvironment is Temporal's TestWorkflowEnvironment with the plugin.
type WorkflowEnvironment struct {
	*sdktestsuite.TestWorkflowEnvironment
	*harness
}

// NewWorkflowEnvironment returns a workflow test environment with the plugin and its own Redis. It
// closes them at the end of the test, and fails the test if it cannot start them.
func NewWorkflowEnvironment(t testing.TB, o Options) *WorkflowEnvironment {
	t.Helper()
	h := newHarness(t, o)
	var suite sdktestsuite.WorkflowTestSuite
	env := suite.NewTestWorkflowEnvironment()
	env.SetWorkerOptions(h.worker)
	return &WorkflowEnvironment{TestWorkflowEnvironment: env, harness: h}
}

// ActivityEnvironment is Temporal's TestActivityEnvironment with the plugin.
type ActivityEnvironment struct {
	*sdktestsuite.TestActivityEnvironment
	*harness
}

// NewActivityEnvironment returns an activity test environment with the plugin and its own Redis.
// See NewWorkflowEnvironment.
func NewActivityEnvironment(t testing.TB, o Options) *ActivityEnvironment {
	t.Helper()
	h := newHarness(t, o)
	var suite sdktestsuite.WorkflowTestSuite
	env := suite.NewTestActivityEnvironment()
	env.SetWorkerOptions(h.worker)
	return &ActivityEnvironment{TestActivityEnvironment: env, harness: h}
}

// SetCall makes the following activities run as if a workflow had scheduled
// them with interceptors.WithConfig, WithTask and WithPolicy. A zero ref means
// no config.
func (e *ActivityEnvironment) SetCall(ref redisstate.Ref, taskID string, p interceptors.Policy) {
	e.t.Helper()
	header, err := interceptors.Header(ref, taskID, p)
	check(e.t, err)
	e.SetHeader(header)
}
