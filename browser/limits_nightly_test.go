//go:build nightly

package browser

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// calls are concurrent activities that run until their worker stops.
type calls struct {
	Count              int
	Task               string
	Queue, Limit, Lock string
}

func runCalls(ctx workflow.Context, c calls) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: c.Queue, StartToCloseTimeout: time.Hour})
	if c.Limit != "" {
		ctx = interceptors.WithLimit(ctx, c.Limit, 2)
	}
	if c.Lock != "" {
		ctx = interceptors.WithLock(ctx, c.Lock)
	}
	var last workflow.Future
	for i := range c.Count {
		last = workflow.ExecuteActivity(interceptors.WithTask(ctx, fmt.Sprint(c.Task, "-", i)), "call")
	}
	return last.Get(ctx, nil)
}

func newPlugin(t *testing.T, env map[string]string, queueLimits map[string]worker.Limit) *worker.Plugin {
	t.Helper()
	plugin, err := worker.NewPlugin(worker.Options{
		Environment: func(name string) (string, bool) { return env[name], env[name] != "" },
		QueueLimits: queueLimits, Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	noError(t, err)
	t.Cleanup(func() { _ = plugin.Close(context.Background()) })
	return plugin
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startCallWorkers starts workers for runCalls on the task queues "calls" and "anthropic".
func startCallWorkers(t *testing.T, plugin *worker.Plugin, address string) (start func(id string, c calls)) {
	t.Helper()
	c, err := client.Dial(client.Options{
		HostPort: address, Plugins: []client.Plugin{plugin}, ConnectionOptions: devserver.Connection(),
		Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler)),
	})
	noError(t, err)
	t.Cleanup(c.Close)
	for _, queue := range []string{"calls", "anthropic"} {
		w := sdkworker.New(c, queue, sdkworker.Options{})
		w.RegisterWorkflow(runCalls)
		w.RegisterActivityWithOptions(func(ctx context.Context) error {
			<-activity.GetWorkerStopChannel(ctx)
			return nil
		}, activity.RegisterOptions{Name: "call"})
		noError(t, w.Start())
		t.Cleanup(w.Stop)
	}
	return func(id string, input calls) {
		_, err := c.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{ID: id, TaskQueue: "calls"}, runCalls, input)
		noError(t, err)
	}
}

func TestPage_shows_the_bottleneck_its_queue_and_its_users(t *testing.T) {
	address, stop, err := devserver.Shared(t.Context())
	noError(t, err)
	t.Cleanup(stop)
	env := map[string]string{"REDIS_URL": redistest.Start(t).URL(), "REDIS_LOCK_URLS": redistest.Start(t).URL()}
	for name, value := range env {
		t.Setenv(name, value) // for serve
	}
	server := startServe(t, "--temporal", address)
	plugin := newPlugin(t, env, map[string]worker.Limit{"anthropic": {Concurrency: 5, TokensPerMinute: 60_000}})
	start := startCallWorkers(t, plugin, address)
	start("reindex", calls{Count: embeddings, Task: "embed", Queue: "anthropic"})
	start("<b>mailing</b>", calls{Count: 3, Task: "send", Limit: "smtp"})
	start("order-9", calls{Count: 1, Task: "charge", Lock: "customer/acme"})

	page := openPage(t, server.url)
	page.waitForText("#limit-banners p", "Limit anthropic is full: 5 of 5 in use, ")
	page.waitForBacklog("#limit-banners p", `(\d+) waiting, the oldest for `, 35)
	page.waitForText("#limit-banners p", "temporal-redis limits set anthropic N --for 30m")
	start("order-17", calls{Count: 2, Task: "charge", Lock: "customer/acme"})
	page.waitForText("#limit-banners", "Limit smtp is full: 2 of 2 in use, 1 waiting")
	page.checkLayouts("banner")

	page.click("#limit-banners a")
	page.waitForText("#limits article", "In use\n5 of 5")
	page.waitForBacklog("#limits article", `Waiting\s+(\d+)\s+Oldest wait`, 35)
	page.waitForText("#limits article", "Tokens left\n10,000")
	page.waitForText("#limits article", "Held by\nreindex × 5 embed-")
	page.waitForText(`[data-key="limit:smtp"]`, "Held by\n<b>mailing</b> × 2 send-")
	page.waitForText(`[data-key="lock:customer/acme"]`, "Held by\norder-9 charge-0 for ")
	page.waitForText(`[data-key="lock:customer/acme"]`, "Waiting\norder-17 × 2 charge-")

	queue, named := worker.LimitID{Kind: worker.QueueLimit, Name: "anthropic"}, worker.LimitID{Kind: worker.NamedLimit, Name: "smtp"}
	noError(t, plugin.SetLimit(t.Context(), queue, worker.Limit{Concurrency: 7}, worker.LimitChange{By: "alex", For: time.Hour}))
	noError(t, plugin.PauseLimit(t.Context(), named, worker.LimitChange{By: "kim"}))
	page.waitForText("#limits article", "Paused by kim at ")
	page.waitForText("#limits", "Concurrency set to 7 (5 in the code) by alex at ")
	page.waitForText("#limits", "7 of 7")
	page.waitForBacklog(`[data-key="queue:anthropic"]`, `Waiting\s+(\d+)`, 33)
	page.checkLayouts("limits")

	page.click(`[data-key="queue:anthropic"] a`)
	page.waitForText("#name", "reindex")
	page.waitForText("#limit-banners p", "Limit smtp is paused by kim until a reset")
	page.waitForText("#limit-banners p", "temporal-redis limits reset smtp")

	page = openPage(t, startServe(t).url+"/?view=limits")
	page.waitForText(`[data-key="queue:anthropic"]`, "without Temporal's backlog")
}

// embeddings is the number of activities on the task queue with a limit.
const embeddings = 40

// waitForBacklog waits until the number that a pattern captures fits the activities that wait. Temporal's count is
// approximate, and can include activities that have started.
func (b *tab) waitForBacklog(selector, pattern string, waiting int) {
	b.t.Helper()
	b.waitUntil(`(n => n >= %d && n <= %d)(Number(document.querySelector(%q)?.innerText.match(%q)?.[1]))`, waiting, embeddings, selector, pattern)
}

// fillLimit acquires all permits of a limit, and reports waiters for it.
func (s *scene) fillLimit(t *testing.T, name string, permits, waiters int) {
	t.Helper()
	locks, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Locks(t.Context())
	noError(t, err)
	for range permits {
		_, err := locks.Acquire(t.Context(), name, locking.WithPlaces(permits))
		noError(t, err)
	}
	space, err := keys.NewSpace(keys.NamespaceFor("default"), "")
	noError(t, err)
	view := limits.NewView(s.redis.Client(t), space, "worker", slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = view.Close(context.Background()) })
	id := limits.ID{Kind: limits.Named, Name: name}
	_, err = view.Read(t.Context(), id, limits.Values{Concurrency: permits})
	noError(t, err)
	for i := range waiters {
		view.CountWaiter(id, fmt.Sprint(i), s.began.Add(-4*time.Minute))
	}
}
