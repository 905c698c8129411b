package compozy_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/interceptors"
)

// These stand in for the engine's types.
type (
	Task  struct{ ID, Prompt string }
	Mutex interface {
		Resource() string
		Release(ctx context.Context) error
	}
	Chunk   struct{ Text string }
	Receipt struct{ Kind, JSON string }
)

// engineOptions has step 3 of docs/compozy.md.
func engineOptions(url string, registry *prometheus.Registry) temporalredis.Options {
	shown := interceptors.Policy{Status: interceptors.On}
	options := temporalredis.Options{
		Redis:         temporalredis.RedisOptions{URL: url},
		Registerer:    registry,
		DefaultPolicy: interceptors.Policy{Pause: interceptors.On, Status: interceptors.Off},
		Policies: map[string]interceptors.Policy{
			"ExecuteBasicTask": shown, "ExecuteSubtask": shown, "ExecuteRouterTask": shown, "ExecuteMemoryTask": shown,
			"ExecuteAggregateTask": shown, "ExecuteSignalTask": shown, "ExecuteWaitTask": shown,
		},
	}
	return options
}

type pluginKey struct{}

// WithPlugin and PluginFrom pass the plugin from step 3 to the functions of steps 4 to 6.
func WithPlugin(ctx context.Context, plugin *temporalredis.Plugin) context.Context {
	return context.WithValue(ctx, pluginKey{}, plugin)
}

func PluginFrom(ctx context.Context) (*temporalredis.Plugin, bool) {
	plugin, ok := ctx.Value(pluginKey{}).(*temporalredis.Plugin)
	return plugin, ok
}

// taskExecID has step 7: all attempts of an activity get the same id.
func taskExecID(ctx context.Context) string {
	if !activity.IsActivity(ctx) { // GetInfo would panic, as in the engine's unit tests
		return rand.Text() // Compozy keeps its random KSUID here
	}
	info := activity.GetInfo(ctx)
	sum := sha256.Sum256([]byte(info.WorkflowExecution.RunID + "/" + info.ActivityID))
	return hex.EncodeToString(sum[:20]) // Compozy needs a KSUID: pass these 20 bytes to ksuid.FromBytes
}

// runTask has step 8: status events have the task's name instead of the activity's type.
func runTask(ctx workflow.Context, taskConfig Task) error {
	ctx = temporalredis.WithTask(ctx, taskConfig.ID)
	return workflow.ExecuteActivity(ctx, "ExecuteBasicTask").Get(ctx, nil)
}

// ProviderClient has step 9: the HTTP client for all LLM providers.
func ProviderClient() *http.Client {
	return &http.Client{Transport: &temporalredis.Transport{}}
}

type wakeKey struct{}

// WakeOnEnd returns a context whose Woken channel delivers when an attempt of the task ends, or has already ended.
// If task is "", the channel delivers when the workflow ends.
// WakeOnEnd does not wait for Redis. Its subscription ends with ctx.
func WakeOnEnd(ctx context.Context, workflowID, task string) context.Context {
	plugin, ok := PluginFrom(ctx)
	if !ok {
		return ctx
	}
	woken := make(chan struct{}, 1)
	go func() {
		hub, err := plugin.Subscriber(ctx)
		if err != nil {
			return
		}
		sub, err := hub.Subscribe(ctx, workflowID)
		if err != nil {
			return // the caller still polls
		}
		for event := range sub.Events() {
			if event.TaskID == task && event.Status.Terminal() && len(woken) == 0 {
				woken <- struct{}{}
			}
		}
	}()
	return context.WithValue(ctx, wakeKey{}, woken)
}

// Woken returns nil, which never delivers, if ctx does not come from WakeOnEnd.
func Woken(ctx context.Context) <-chan struct{} {
	woken, _ := ctx.Value(wakeKey{}).(chan struct{})
	return woken
}

// An engine gives the plugin to its Temporal client, and gets its config store, locks and streams from the plugin.
func Example() {
	ctx := context.Background()
	registry := prometheus.NewRegistry() // the one that the engine serves

	// embedded:// loses its data at exit, so a real engine needs a Redis server.
	plugin, err := temporalredis.NewPlugin(engineOptions("embedded://engine", registry))
	check(err)

	// Step 4. Create the client first: its namespace names the keys. This example has no server, so it does not call Dial.
	temporal, err := client.NewLazyClient(client.Options{
		Plugins: []client.Plugin{plugin},
		Logger:  log.NewStructuredLogger(slog.Default()),
	})
	check(err)

	// Step 5: the adapters.
	store, err := plugin.Store(ctx)
	check(err)
	const configStoreTTL = 168 * time.Hour // from WORKER_CONFIG_STORE_TTL
	configs := compozy.NewConfigStore(store, compozy.Options[Task]{TTL: configStoreTTL})

	manager, err := plugin.Locks(ctx)
	check(err)
	locks := compozy.NewLockManager[Mutex](manager, compozy.LockOptions{})

	publisher, err := plugin.Publisher(ctx)
	check(err)
	hub, err := plugin.Subscriber(ctx)
	check(err)
	streams := compozy.NewStreamPublisher(publisher, hub, compozy.StreamOptions[string, Chunk, Receipt]{
		Event:    func(c Chunk) (string, any) { return "chunk", c.Text },
		Envelope: func(e compozy.Envelope[string]) Receipt { return Receipt{Kind: e.Type, JSON: string(e.Data)} },
	})

	// Step 6: the routers subscribe on the plugin's Redis.
	redis, _, err := plugin.Redis(ctx)
	check(err)
	router := redis.Subscribe(ctx, streams.Channel("task-1"))
	_, err = router.Receive(ctx) // the confirmation
	check(err)

	// The engine's code calls the adapters as it called its own.
	check(configs.Save(ctx, "task-1", &Task{Prompt: "Say hello."}))
	task, err := configs.Get(ctx, "task-1")
	check(err)
	fmt.Println("config:", task.Prompt)

	lock, err := locks.Acquire(ctx, "memory/chat-7", time.Minute)
	check(err)
	fmt.Println("lock:", lock.Resource())
	check(lock.Release(ctx))

	receipt, err := streams.Publish(ctx, "task-1", Chunk{Text: "Hello."})
	check(err)
	fmt.Println("stream:", receipt.Kind, receipt.JSON)

	// Step 10: the router gets the token, and the engine's registry has the metrics.
	message, err := router.ReceiveMessage(ctx)
	check(err)
	var live struct{ Data string }
	check(json.Unmarshal([]byte(message.Payload), &live))
	fmt.Println("live:", live.Data)
	check(router.Close())

	metrics, err := registry.Gather()
	check(err)
	for _, metric := range metrics {
		if strings.HasPrefix(metric.GetName(), "redis_cache_hits") {
			fmt.Println("metric:", metric.GetName())
		}
	}

	_, err = streams.Publish(ctx, "task-1", Chunk{Text: strings.Repeat("A long output. ", 10_000)})
	check(err)

	// Stop the workers first. Only the plugin's Close sends the remaining events and closes Redis.
	check(configs.Close())
	check(plugin.Close(context.WithoutCancel(ctx))) // Compozy cancels its context before its cleanups
	temporal.Close()

	// Output:
	// config: Say hello.
	// lock: memory/chat-7
	// stream: chunk "Hello."
	// live: Hello.
	// metric: redis_cache_hits
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
