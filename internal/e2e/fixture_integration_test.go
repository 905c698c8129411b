//go:build integration

package e2e

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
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

// eventually polls until a condition holds. It is for conditions that send no notification.
func eventually(ctx context.Context, t *testing.T, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !is() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("waiting until %s: %v", what, ctx.Err())
		}
	}
}

// must ends the test if there is an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newID() string { return "e2e-" + uuid.NewString() }

// quiet drops the SDK's log.
var quiet = sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))

// setup has a client of the Temporal server, with or without the plugin, and a task queue.
type setup struct {
	plugin *worker.Plugin
	client client.Client
	queue  string
}

// newSetup connects a client with the plugin. The client closes with the test.
func newSetup(t *testing.T, redisURL string, change func(*worker.Options), dial ...grpc.DialOption) *setup {
	t.Helper()
	o := worker.Options{
		Redis:       redisstate.Options{URL: redisURL},
		Environment: func(string) (string, bool) { return "", false },
		// A busy machine needs this long to send the events that an outage delayed.
		FlushTimeout: 30 * time.Second,

		Registerer: prometheus.NewRegistry(),
		Logger:     slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if change != nil {
		change(&o)
	}
	plugin, err := worker.NewPlugin(o)
	must(t, err)
	t.Cleanup(func() {
		if err := plugin.Close(context.Background()); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	s := dialSetup(t, client.Options{Plugins: []client.Plugin{plugin}}, dial...)
	s.plugin = plugin
	return s
}

// newPlainSetup connects a client without the plugin.
func newPlainSetup(t *testing.T) *setup {
	t.Helper()
	return dialSetup(t, client.Options{})
}

func dialSetup(t *testing.T, o client.Options, dial ...grpc.DialOption) *setup {
	t.Helper()
	o.HostPort, o.Logger, o.ConnectionOptions = temporalAddr, quiet, devserver.Connection()
	o.ConnectionOptions.DialOptions = dial
	c, err := client.Dial(o)
	must(t, err)
	t.Cleanup(c.Close)
	return &setup{client: c, queue: newID()}
}

// beforeRequests calls a function before each request to the Temporal server.
func beforeRequests(do func(ctx context.Context, request any)) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			do(ctx, in)
			return invoke(ctx, method, in, out, conn, opts...)
		})
}

// startWorker starts a worker, which stops with the test; register adds its workflows and
// activities.
func (s *setup) startWorker(t *testing.T, o sdkworker.Options, register func(sdkworker.Registry)) sdkworker.Worker {
	t.Helper()
	// The SDK reports a deadlock if a workflow task takes a second. On a busy machine that is
	// normal.
	o.DeadlockDetectionTimeout = 10 * time.Second
	w := sdkworker.New(s.client, s.queue, o)
	register(w)
	must(t, w.Start())
	t.Cleanup(w.Stop)
	return w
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
	t.Cleanup(func() {
		if t.Failed() {
			s.logHistory(t, run)
		}
	})
	return run
}

// logHistory logs the history and the pending activities of a run, for a test that failed.
func (s *setup) logHistory(t *testing.T, run client.WorkflowRun) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 10*time.Second)
	defer cancel()
	for _, event := range s.history(ctx, t, run).GetEvents() {
		t.Logf("%s %s %3d %v", run.GetID(), event.GetEventTime().AsTime().Format("15:04:05.000"), event.GetEventId(), event.GetEventType())
	}
	now, err := s.client.DescribeWorkflowExecution(ctx, run.GetID(), run.GetRunID())
	t.Logf("%s pending: %v %v %v", run.GetID(), now.GetPendingActivities(), now.GetPendingWorkflowTask(), err)
}

// history reads the history of a run so far.
func (s *setup) history(ctx context.Context, t *testing.T, run client.WorkflowRun) *history.History {
	t.Helper()
	events := s.client.GetWorkflowHistory(ctx, run.GetID(), run.GetRunID(), false, enums.HISTORY_EVENT_FILTER_TYPE_ALL_EVENT)
	h := &history.History{}
	for events.HasNext() {
		event, err := events.Next()
		must(t, err)
		h.Events = append(h.Events, event)
	}
	return h
}

// untilPending waits until a pending activity of the run meets the condition.
func (s *setup) untilPending(ctx context.Context, t *testing.T, run client.WorkflowRun, what string, is func(*workflowpb.PendingActivityInfo) bool) {
	t.Helper()
	eventually(ctx, t, what, func() bool {
		described, err := s.client.DescribeWorkflowExecution(ctx, run.GetID(), run.GetRunID())
		return err == nil && slices.ContainsFunc(described.GetPendingActivities(), is)
	})
}

// anyConfig is for activities that need a config with any content.
var anyConfig = redisstate.Entry{ID: "any", Value: stepConfig{"any"}}

// save saves configs as a host does.
func (s *setup) save(ctx context.Context, t *testing.T, entries ...redisstate.Entry) []redisstate.Ref {
	t.Helper()
	store, err := s.plugin.Store(ctx)
	must(t, err)
	refs, err := store.Set(ctx, entries...)
	must(t, err)
	return refs
}

// watch subscribes to a workflow from its first event. The returned function collects the
// events up to the workflow's end.
func (s *setup) watch(ctx context.Context, t *testing.T, workflowID string) (collect func() []notifier.Event) {
	t.Helper()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	sub, err := hub.Subscribe(ctx, workflowID, notifier.FromStart())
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

// hasMetric reports whether /metrics has this line.
func (s *setup) hasMetric(t *testing.T, line string) bool {
	t.Helper()
	_, metrics := s.get(t, "/metrics")
	return strings.Contains(metrics, "\n"+line+"\n")
}
