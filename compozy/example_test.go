package compozy_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// These stand in for the engine's types.
type (
	Task  struct{ Prompt string }
	Mutex interface {
		Resource() string
		Release(ctx context.Context) error
	}
	Chunk   struct{ Text string }
	Receipt struct{ Kind, JSON string }
)

// An engine gives the plugin to its Temporal client, and gets its config store, locks and streams from the plugin.
func Example() {
	ctx := context.Background()
	plugin, err := worker.NewPlugin(worker.Options{
		Redis: redisstate.Options{URL: "embedded://engine"}, // in production, the URL of your Redis
		// Tasks wait for Redis before their code starts.
		DefaultPolicy: interceptors.Policy{Pause: interceptors.On},
		// Stream events carry whole outputs.
		Events: notifier.PublisherOptions{MaxDataBytes: 1 << 20},
	})
	check(err)

	// Create the client first: its namespace names the keys. This example has no server, so it does not call Dial.
	temporal, err := client.NewLazyClient(client.Options{
		Plugins: []client.Plugin{plugin},
		Logger:  log.NewStructuredLogger(slog.Default()),
	})
	check(err)

	store, err := plugin.Store(ctx)
	check(err)
	configs := compozy.NewConfigStore(store, compozy.Options[Task]{})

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

	// The engine's code calls them as it called its own.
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

	_, err = streams.Publish(ctx, "task-1", Chunk{Text: strings.Repeat("A long output. ", 10_000)})
	check(err)

	// Stop the workers first. Only the plugin's Close sends the remaining events and closes Redis.
	check(configs.Close())
	check(plugin.Close(ctx))
	temporal.Close()

	// Output:
	// config: Say hello.
	// lock: memory/chat-7
	// stream: chunk "Hello."
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
