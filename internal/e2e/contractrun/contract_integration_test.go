//go:build integration

package contractrun

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite/contract"
)

var must = testinfra.Must

// TestContract is the child process of the command.
func TestContract(t *testing.T) {
	prefix := os.Getenv(prefixVariable)
	if prefix == "" {
		t.Skip("the command runs this in a separate process")
	}
	warnings := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn}))
	options, err := redisstate.OptionsFromEnv(redisstate.Options{URL: os.Getenv(urlVariable), Namespace: prefix, Logger: warnings}, nil)
	must(t, err)
	t.Run("Workflow", func(t *testing.T) { runWorkflow(t, options) })

	conn, err := redisstate.Connect(t.Context(), options)
	must(t, err)
	defer conn.Close()
	connect := func(testing.TB) redis.UniversalClient { return conn.Client() }
	prefixed := func(tb testing.TB) testing.TB { return testinfra.WithKeyPrefix{TB: tb, Prefix: prefix} }

	t.Run("ConfigStore", func(t *testing.T) {
		contract.ConfigStore(t, func(tb testing.TB) contract.ConfigStoreBackend {
			return contract.ConfigStoreOnRedis(prefixed(tb), connect)
		})
	})
	t.Run("LockManager", func(t *testing.T) {
		contract.LockManager(t, func(tb testing.TB) contract.LockManagerBackend {
			return contract.LockManagerOnRedis(prefixed(tb), connect)
		})
	})
	t.Run("PubSub", func(t *testing.T) {
		const sharded = false
		contract.PubSub(t, func(tb testing.TB) contract.PubSubBackend {
			return contract.PubSubOnRedis(prefixed(tb), conn.Client(), sharded)
		})
	})
	t.Run("Sessions", func(t *testing.T) {
		contract.Sessions(t, func(tb testing.TB) contract.SessionsBackend { return contract.SessionsOnRedis(prefixed(tb), connect) })
	})
	t.Run("Counters", func(t *testing.T) {
		contract.Counters(t, func(tb testing.TB) contract.CountersBackend { return contract.CountersOnRedis(prefixed(tb), connect) })
	})
}

// runWorkflow runs an activity with a config and a lock, and follows the events of its workflow.
func runWorkflow(t *testing.T, options redisstate.Options) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	name := options.Namespace
	options.NearCacheBytes = -1 // the activity has to read its config from Redis
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis:         options,
		ChannelPrefix: name,       // real subscribers must not see the workflow
		LockURLs:      []string{}, // REDIS_LOCK_URLS would put keys on other servers
		Logger:        options.Logger,
	})
	must(t, err)
	defer plugin.Close(ctx)
	temporal, err := client.DialContext(ctx, client.Options{
		HostPort: os.Getenv(devserver.AddrEnv), Plugins: []client.Plugin{plugin}, Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler)),
	})
	must(t, err)
	defer temporal.Close()
	w := worker.New(temporal, name, worker.Options{DeadlockDetectionTimeout: time.Minute})
	w.RegisterWorkflow(checkout)
	w.RegisterActivity(charge)
	must(t, w.Start())
	defer w.Stop()

	const amount = 42
	store, err := plugin.Store(ctx)
	must(t, err)
	refs, err := store.Set(ctx, redisstate.Entry{ID: "order", Value: amount})
	must(t, err)
	hub, err := plugin.Subscriber(ctx)
	must(t, err)
	events, err := hub.Subscribe(ctx, name)
	must(t, err)
	defer events.Close()

	execution, err := temporal.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: name, TaskQueue: name}, checkout, refs[0])
	must(t, err)
	var charged int
	if err := execution.Get(ctx, &charged); err != nil || charged != amount {
		t.Fatalf("the workflow returned %d, %v; want %d; `temporal-redis doctor` may name the cause", charged, err, amount)
	}
	succeeded := make(map[string]bool) // by task; the workflow itself has no task id
	for ev := range events.Events() {
		if ev.Status == notifier.StatusSuccess {
			succeeded[ev.TaskID] = true
		}
		if succeeded["charge"] && succeeded[""] {
			return
		}
	}
	t.Fatalf("the events did not report the success of both the task and the workflow: %v", events.Err())
}

func checkout(ctx workflow.Context, order temporalredis.Ref) (charged int, err error) {
	ctx = workflow.WithStartToCloseTimeout(ctx, 10*time.Second)
	ctx = temporalredis.WithTask(ctx, "charge")
	ctx = temporalredis.WithConfig(ctx, order)
	ctx = temporalredis.WithLock(ctx, "account")
	err = workflow.ExecuteActivity(ctx, charge).Get(ctx, &charged)
	return charged, err
}

// charge returns its config. It fails unless it holds a lock.
func charge(ctx context.Context) (*int, error) {
	amount, configErr := temporalredis.Config[int](ctx)
	_, lockErr := temporalredis.Fence(ctx)
	return amount, errors.Join(configErr, lockErr)
}
