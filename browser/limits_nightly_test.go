//go:build nightly

package browser

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// calls are concurrent activities.
type calls struct {
	Count              int
	Task               string
	Queue, Limit, Lock string

	Lasts    time.Duration // 0: until their worker stops
	Tokens   int           // that each spends at its start
	Backoff  time.Duration // that each asks for at its start
	Provider string        // the URL that each calls instead, through a Transport
}

// providers are mocks by the URL that they stand for. They use no network.
var providers = map[string]*mockprovider.Provider{
	"https://api.example.com": mockprovider.New(mockprovider.Account{Rules: mockprovider.Anthropic, Requests: 1000, Tokens: 80_000, Output: 16_000}),
}

func call(ctx context.Context, c calls) error {
	if c.Provider != "" {
		transport := &temporalredis.Transport{Base: providers[c.Provider]}
		api := providers[c.Provider].Client()
		api.URL, api.HTTP = c.Provider, &http.Client{Transport: transport}
		_, err := api.Generate(ctx, mockprovider.Request{Tokens: 2000, Output: 1500, MaxOutput: 1500})
		return err
	}
	if c.Tokens > 0 {
		_ = activities.Spend(ctx, c.Tokens)
	}
	if c.Backoff > 0 {
		_ = activities.Backoff(ctx, c.Backoff)
	}
	select {
	case <-time.After(cmp.Or(c.Lasts, time.Hour)):
	case <-activity.GetWorkerStopChannel(ctx):
	}
	return nil
}

func runCalls(ctx workflow.Context, c calls) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: c.Queue, StartToCloseTimeout: time.Hour})
	if c.Limit != "" {
		ctx = interceptors.WithLimit(ctx, c.Limit, 2)
	}
	if c.Lock != "" {
		ctx = interceptors.WithLock(ctx, c.Lock)
	}
	var all []workflow.Future
	for i := range c.Count {
		all = append(all, workflow.ExecuteActivity(interceptors.WithTask(ctx, fmt.Sprint(c.Task, "-", i)), "call", c))
	}
	for _, result := range all {
		if err := result.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

func newPlugin(t *testing.T, env map[string]string, queueLimits map[string]worker.Limit) *worker.Plugin {
	t.Helper()
	plugin, err := worker.NewPlugin(worker.Options{
		Environment:       func(name string) (string, bool) { return env[name], env[name] != "" },
		TemporalNamespace: client.DefaultNamespace,
		QueueLimits:       queueLimits, Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	t.Cleanup(func() { _ = plugin.Close(context.Background()) })
	return plugin
}

// startCallWorkers starts workers for runCalls on task queues. Workflows start on the first.
func startCallWorkers(t *testing.T, plugin *worker.Plugin, address string, queues ...string) (start func(id string, c calls), stop func()) {
	t.Helper()
	c, err := client.Dial(client.Options{
		HostPort: address, Plugins: []client.Plugin{plugin}, ConnectionOptions: devserver.Connection(),
		Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler)),
	})
	must(t, err)
	t.Cleanup(c.Close)
	var workers []sdkworker.Worker
	stop = sync.OnceFunc(func() {
		var stopping sync.WaitGroup
		for _, w := range workers {
			stopping.Go(w.Stop)
		}
		stopping.Wait()
	})
	t.Cleanup(stop)
	for i, queue := range queues {
		w := sdkworker.New(c, queue, sdkworker.Options{DisableWorkflowWorker: i > 0, DeadlockDetectionTimeout: timeout})
		if i == 0 {
			w.RegisterWorkflow(runCalls)
		}
		w.RegisterActivity(call)
		must(t, w.Start())
		workers = append(workers, w)
	}
	return func(id string, input calls) {
		_, err := c.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{ID: id, TaskQueue: queues[0]}, runCalls, input)
		must(t, err)
	}, stop
}

func TestPage_shows_the_bottleneck_its_queue_and_its_users(t *testing.T) {
	address, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	env := map[string]string{"REDIS_URL": redistest.Start(t).URL(), "REDIS_LOCK_URLS": redistest.Start(t).URL()}
	for name, value := range env {
		t.Setenv(name, value) // for serve
	}
	server := startServe(t, "--temporal", address)
	plugin := newPlugin(t, env, map[string]worker.Limit{"anthropic": {Concurrency: 5, TokensPerMinute: 60_000}})
	start, _ := startCallWorkers(t, plugin, address, "calls", "anthropic")
	start("reindex", calls{Count: embeddings, Task: "embed", Queue: "anthropic"})
	start("<b>mailing</b>", calls{Count: 3, Task: "send", Limit: "smtp"})
	start("order-9", calls{Count: 1, Task: "charge", Lock: "customer/acme"})

	page := openPage(t, server.url)
	page.waitForText("#limit-banners p", "Limit anthropic is full (5 of 5 in use): ")
	page.waitForBacklog("#limit-banners p", `(\d+) waiting`, 35)
	start("order-17", calls{Count: 2, Task: "charge", Lock: "customer/acme"})
	page.waitForText("#limit-banners", "Limit smtp is full (2 of 2 in use): 1 waiting")
	page.checkLayouts("banner")

	page.click("#limit-banners a")
	page.waitForText(".open .permits", "5 / 5")
	page.waitForBacklog(".open .count", `(\d+)`, 35)
	page.waitForText(".open .tokens", "10k")
	page.waitForText(`.open [data-key="Held by"]`, "reindex\n5\n")
	page.waitForText(`.open [data-key="Waiting"]`, "reindex\n35\n")
	page.click(".command button")
	page.waitForText(".command button", "Copied")
	page.waitUntil(`String(getSelection()) === 'temporal-redis limits set anthropic N --for 30m --temporal-namespace default'`)
	page.click(`[data-key="limit:smtp"] .summary`)
	page.waitForText(`.open [data-key="Held by"]`, "<b>mailing</b>\n2\n")
	page.click(`[data-key="lock:customer/acme"] .summary`)
	page.waitForText(`.open [data-key="Held by"]`, "order-9\n1\n")
	page.waitForText(`.open [data-key="Waiting"]`, "order-17\n2\n")

	page.click(`[data-key="queue:anthropic"] .summary`)
	queue, named := worker.LimitID{Kind: worker.QueueLimit, Name: "anthropic"}, worker.LimitID{Kind: worker.NamedLimit, Name: "smtp"}
	must(t, plugin.SetLimit(t.Context(), queue, worker.Limit{Concurrency: 7}, worker.LimitChange{By: "alex", For: time.Hour}))
	must(t, plugin.PauseLimit(t.Context(), named, worker.LimitChange{By: "kim"}))
	page.waitForText("#limits article", "Paused")
	page.waitForText(".open", "Concurrency set to 7 (5 in the code) by alex at ")
	page.waitForText(".open .permits", "7 / 7")
	page.waitForBacklog(".open .count", `(\d+)`, 33)
	page.checkLayouts("limits")

	page.click(".open a")
	page.waitForText("#name", "reindex")
	page.waitForText("#limit-banners p", "Limit smtp is paused by kim")
	page.waitForText("#list", "waiting for limit smtp (paused by kim)")

	page = openPage(t, startServe(t).url+"/?view=limits&open=queue:anthropic")
	page.waitForText(".open .count", "33+")
	page.waitForText(".open", "Without Temporal's backlog")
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
	must(t, err)
	for range permits {
		_, err := locks.Acquire(t.Context(), name, locking.WithPlaces(permits))
		must(t, err)
	}
	space, err := keys.NewSpace(keys.NamespaceFor("default"), "")
	must(t, err)
	view := limits.NewView(s.redis.Client(t), space, "worker", slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = view.Close(context.Background()) })
	id := limits.ID{Kind: limits.Named, Name: name}
	_, err = view.Read(t.Context(), id, limits.Values{Concurrency: permits})
	must(t, err)
	for i := range waiters {
		view.Reporter().CountWaiter(id, fmt.Sprint(i), s.began.Add(-4*time.Minute))
	}
}

var must = testinfra.Must
