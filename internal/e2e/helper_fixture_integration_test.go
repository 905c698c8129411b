//go:build integration

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// testTimeout ends a test that hangs.
const testTimeout = 3 * time.Minute

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

var must = testinfra.Must

func newID() string { return "e2e-" + uuid.New().String() }

// quiet drops the SDK's log.
var quiet = sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))

// setup has a client of the Temporal server, with or without the plugin, and a task queue.
type setup struct {
	plugin *worker.Plugin
	client client.Client
	queue  string
}

// option changes the options of the plugin.
type option func(*worker.Options)

// withoutNearCache lets every read of a config go to Redis.
func withoutNearCache(o *worker.Options) { o.Redis.NearCacheBytes = -1 }

// withoutRedisRetries keeps go-redis from retrying commands, so that an outage shows immediately.
func withoutRedisRetries(o *worker.Options) { o.Redis.MaxRetries = -1 }

// requeueingAfter sets both how long attempts wait for Redis and the delay before the next one.
func requeueingAfter(wait time.Duration) option {
	return func(o *worker.Options) {
		o.Pause.HoldFor = wait
		o.RetryDelay = wait
	}
}

// waitingForLocks lets attempts wait for a lock for this long.
func waitingForLocks(wait time.Duration) option {
	return func(o *worker.Options) { o.LockWait = wait }
}

// brief is a short wait, so that the following steps happen soon.
const brief = 50 * time.Millisecond

// newSetup connects a client with the plugin. The client closes with the test.
func newSetup(t *testing.T, redisURL string, options ...option) *setup {
	t.Helper()
	plugin := newPlugin(t, redisURL, options...)
	s := dialSetup(t, client.Options{Plugins: []client.Plugin{plugin}})
	s.plugin = plugin
	return s
}

// newPlugin returns a plugin that closes with the test.
func newPlugin(t *testing.T, redisURL string, options ...option) *worker.Plugin {
	t.Helper()
	o := worker.Options{
		Redis: redisstate.Options{URL: redisURL},
		Environment: func(name string) (string, bool) {
			value, found := map[string]string{"TEMPORAL_NAMESPACE": client.DefaultNamespace}[name]
			return value, found
		},
		// A busy machine needs this long to send the events that an outage delayed.
		FlushTimeout: 30 * time.Second,

		Registerer: prometheus.NewRegistry(),
		Logger:     slog.New(slog.NewTextHandler(testinfra.FailureLog(t), &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	for _, change := range options {
		change(&o)
	}
	plugin, err := worker.NewPlugin(o)
	must(t, err)
	t.Cleanup(func() {
		if err := plugin.Close(context.Background()); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return plugin
}

// newPlainSetup connects a client without the plugin.
func newPlainSetup(t *testing.T) *setup {
	t.Helper()
	return dialSetup(t, client.Options{})
}

func dialSetup(tb testing.TB, o client.Options) *setup {
	tb.Helper()
	o.HostPort = cmp.Or(o.HostPort, temporalAddr)
	o.Logger = cmp.Or(o.Logger, quiet)
	o.ConnectionOptions.GrpcCompression = devserver.Connection().GrpcCompression
	o.ConnectionOptions.GetSystemInfoTimeout = devserver.Connection().GetSystemInfoTimeout
	c, err := client.Dial(o)
	must(tb, err)
	tb.Cleanup(c.Close)
	return &setup{client: c, queue: newID()}
}

// beforeRequests replaces the client by one that calls do before each request to the Temporal server.
// If do returns an error, the request fails with it. Call it before any worker starts.
func (s *setup) beforeRequests(t *testing.T, do requestHook) {
	t.Helper()
	o := client.Options{Plugins: []client.Plugin{s.plugin}}
	o.ConnectionOptions.DialOptions = []grpc.DialOption{do.dialOption()}
	s.client = dialSetup(t, o).client
}

type requestHook func(ctx context.Context, request any) error

func (do requestHook) dialOption() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if err := do(ctx, in); err != nil {
				return err
			}
			return invoke(ctx, method, in, out, conn, opts...)
		})
}

// dialing adds a dial option behind those of earlier plugins.
type dialing struct {
	client.PluginBase
	option grpc.DialOption
}

func (*dialing) Name() string { return "dialing" }

func (d *dialing) ConfigureClient(_ context.Context, o client.PluginConfigureClientOptions) error {
	o.ClientOptions.ConnectionOptions.DialOptions = append(o.ClientOptions.ConnectionOptions.DialOptions, d.option)
	return nil
}

// is reports whether a request has the type T.
func is[T any](request any) bool {
	_, ok := request.(T)
	return ok
}

// countRequests counts the requests of type T to the Temporal server. See beforeRequests.
func countRequests[T any](t *testing.T, s *setup) *atomic.Int32 {
	t.Helper()
	count := new(atomic.Int32)
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if is[T](request) {
			count.Add(1)
		}
		return nil
	})
	return count
}

// startWorker starts a worker, which stops with the test; registerAll adds its workflows and
// activities.
func (s *setup) startWorker(tb testing.TB, o sdkworker.Options, registerAll func(sdkworker.Registry)) sdkworker.Worker {
	tb.Helper()
	// The SDK reports a deadlock if a workflow task takes a second. On a busy machine that is normal.
	o.DeadlockDetectionTimeout = 10 * time.Second
	w := sdkworker.New(s.client, s.queue, o)
	registerAll(w)
	must(tb, w.Start())
	tb.Cleanup(w.Stop)
	return w
}

// register adds an activity under a name.
func register(r sdkworker.Registry, name string, code any) {
	r.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: name})
}

// run runs a workflow under a new id, and returns its error.
func (s *setup) run(ctx context.Context, t *testing.T, workflow any, args ...any) error {
	t.Helper()
	return s.start(ctx, t, workflow, args...).Get(ctx, nil)
}

// start starts a workflow under a new id.
func (s *setup) start(ctx context.Context, t *testing.T, workflow any, args ...any) client.WorkflowRun {
	t.Helper()
	return s.startWith(ctx, t, client.StartWorkflowOptions{ID: newID()}, workflow, args...)
}

func (s *setup) startWith(ctx context.Context, t *testing.T, o client.StartWorkflowOptions, workflow any, args ...any) client.WorkflowRun {
	t.Helper()
	o.TaskQueue = s.queue
	run, err := s.client.ExecuteWorkflow(ctx, o, workflow, args...)
	must(t, err)
	log := testinfra.FailureLog(t)
	t.Cleanup(func() {
		if t.Failed() {
			s.writeHistory(t, log, run)
		}
	})
	return run
}

// writeHistory writes the history and the pending activities of a run, for a test that failed.
func (s *setup) writeHistory(t *testing.T, log io.Writer, run client.WorkflowRun) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 10*time.Second)
	defer cancel()
	for _, event := range s.history(ctx, t, run).GetEvents() {
		fmt.Fprintf(log, "%s %s %3d %v\n", run.GetID(), event.GetEventTime().AsTime().Format("15:04:05.000"), event.GetEventId(), event.GetEventType())
	}
	now, err := s.describe(ctx, run.GetID(), run.GetRunID())
	fmt.Fprintf(log, "%s pending: %v %v %v\n", run.GetID(), now.GetPendingActivities(), now.GetPendingWorkflowTask(), err)
}

// history reads the history of a run so far.
func (s *setup) history(ctx context.Context, t *testing.T, run client.WorkflowRun) *history.History {
	t.Helper()
	const awaitEnd = false
	events := s.client.GetWorkflowHistory(ctx, run.GetID(), run.GetRunID(), awaitEnd, enums.HISTORY_EVENT_FILTER_TYPE_ALL_EVENT)
	h := &history.History{}
	for events.HasNext() {
		event, err := events.Next()
		must(t, err)
		h.Events = append(h.Events, event)
	}
	return h
}

// saveAnyConfig saves a config for activities that need one with any content.
func (s *setup) saveAnyConfig(ctx context.Context, t *testing.T) redisstate.Ref {
	t.Helper()
	return s.save(ctx, t, redisstate.Entry{ID: "any", Value: stepConfig{"any"}})[0]
}

// save saves configs as a program does.
func (s *setup) save(ctx context.Context, t *testing.T, entries ...redisstate.Entry) []redisstate.Ref {
	t.Helper()
	store, err := s.plugin.Store(ctx)
	must(t, err)
	refs, err := store.Set(ctx, entries...)
	must(t, err)
	return refs
}

// hold takes a lock, and waits for it until ctx is done.
func (s *setup) hold(ctx context.Context, t *testing.T, name string) *locking.Lease {
	t.Helper()
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	lease, err := locks.Acquire(ctx, name, locking.WithWait(testTimeout))
	must(t, err)
	return lease
}

// watch subscribes to a workflow from its first event. The returned function collects the
// events up to the workflow's end.
func (s *setup) watch(ctx context.Context, t *testing.T, workflowID string) (collect func() []notifier.Event) {
	t.Helper()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	sub, err := hub.Subscribe(ctx, workflowID, notifier.FromStart(), notifier.WithStatusSource(nil))
	must(t, err)
	t.Cleanup(sub.Close)
	return func() (events []notifier.Event) {
		t.Helper()
		for {
			select {
			case ev, ok := <-sub.Events():
				if !ok {
					t.Fatalf("subscription ended: %v", sub.Err())
				}
				events = append(events, ev)
				if ev.EndsWorkflow() {
					return events
				}
			case <-ctx.Done():
				t.Fatalf("%v; events so far: %v", ctx.Err(), events)
			}
		}
	}
}

// events returns the events of a workflow from the first to its end.
func (s *setup) events(ctx context.Context, t *testing.T, workflowID string) []notifier.Event {
	t.Helper()
	collect := s.watch(ctx, t, workflowID)
	return collect()
}

// get sends a request to the plugin's HTTP handler.
func (s *setup) get(t *testing.T, path string) (status int, body string) {
	t.Helper()
	recorder := httptest.NewRecorder()
	s.plugin.Handler().ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	return recorder.Code, recorder.Body.String()
}

// ready reports whether /readyz reports the worker as ready.
func (s *setup) ready(t *testing.T) bool {
	t.Helper()
	status, _ := s.get(t, "/readyz")
	return status == http.StatusOK
}

func (s *setup) untilReady(ctx context.Context, t *testing.T) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, "the worker is ready", func() bool { return s.ready(t) })
}

func (s *setup) untilNotReady(ctx context.Context, t *testing.T) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, "the worker notices the outage", func() bool { return !s.ready(t) })
}

// untilWaiting waits until exactly n attempts wait for Redis.
func (s *setup) untilWaiting(ctx context.Context, t *testing.T, n int) {
	t.Helper()
	metric := fmt.Sprint("redis_activities_holding ", n)
	testinfra.EventuallyContext(ctx, t, fmt.Sprint(n, " attempts wait for Redis"), func() bool { return s.hasMetric(t, metric) })
}

// hasMetric reports whether /metrics has this line.
func (s *setup) hasMetric(t *testing.T, line string) bool {
	t.Helper()
	_, metrics := s.get(t, "/metrics")
	return strings.Contains(metrics, "\n"+line+"\n")
}

// logLines returns the lines of a log that match a pattern.
func logLines(log *telemetrytest.Log, pattern string) []string {
	return regexp.MustCompile(".*"+pattern+".*").FindAllString(log.String(), -1)
}

type stepConfig struct {
	Text string `json:"text"`
}

func onlyError(_ any, err error) error { return err }

func withExternalPayloads(o *worker.Options) { o.ExternalPayloads.MinBytes = 10_000 }

// newSetupOn gives the plugin to the client, or only to the worker's options.
func newSetupOn(t *testing.T, onClient bool, c client.Options, w *sdkworker.Options, options ...option) *setup {
	t.Helper()
	plugin := newPlugin(t, redistest.Shared(t).URL(), options...)
	if onClient {
		c.Plugins = []client.Plugin{plugin}
	} else {
		w.Plugins = []sdkworker.Plugin{plugin}
	}
	s := dialSetup(t, c)
	s.plugin = plugin
	return s
}
