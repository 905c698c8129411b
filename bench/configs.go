//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// configRows measure reads and writes of task configs of 2 KB by one caller.
func configRows() []harness.Row {
	// The batch size is chosen so that each side runs for about 8 ms before the other side takes its turn.
	fromMemory := harness.Plan{Slices: 30, Samples: 25, Batch: 10}
	roundTrips := harness.Plan{Slices: 30, Samples: 40}
	noNearCache := redisstate.Options{NearCacheBytes: -1}
	return []harness.Row{
		{
			Key: "config_hit_vs_badger", Target: harness.AtLeast(1),
			How: "`Typed.Get` from memory, which decodes JSON; reading from Badger 4.7 and decoding JSON",
			Run: configs{plan: fromMemory, reads: true, peer: badgerGet, outcome: harness.Throughput}.run,
		},
		{
			Key: "config_hit_vs_rueidis", Target: harness.AtLeast(1),
			How: "the same; rueidis' client-side cache and JSON",
			Run: configs{plan: fromMemory, reads: true, peer: rueidisGet, outcome: harness.Throughput}.run,
		},
		{
			Key: "config_miss_vs_goredis", Target: harness.AtMost(1.15),
			How: "typed read from Redis; GET and JSON",
			Run: configs{plan: roundTrips, reads: true, options: noNearCache, peer: goRedisGet, outcome: harness.Latency}.run,
		},
		{
			Key: "config_set_vs_goredis", Target: harness.AtMost(1.4),
			How: "new config for a workflow; JSON and SET EX",
			Run: configs{plan: roundTrips, peer: goRedisSet, outcome: harness.Latency}.run,
		},
		{
			Key: "memory_vs_json", Target: harness.AtMost(0.5),
			How: "Redis memory for each config with `Compression: zstd`, index included; SET EX of its JSON",
			Run: runMemory,
		},
	}
}

// configs compares typed reads or writes of our store with the same operations of another library.
type configs struct {
	plan    harness.Plan
	reads   bool // the row measures reads; if false, it measures writes
	options redisstate.Options
	server  []redistest.Option
	peer    func(ctx context.Context, env *harness.Env, client *redis.Client, configs []*taskconfig.Config) (harness.Op, error)
	outcome func([]harness.Round) harness.Outcome
}

func (c configs) run(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	server, client, err := env.Redis(ctx, redisstate.DefaultPoolSize, c.server...)
	if err != nil {
		return harness.Outcome{}, err
	}
	c.options.URL = server.URL()
	store, err := newStore(ctx, env, c.options)
	if err != nil {
		return harness.Outcome{}, err
	}

	all := c.generate(env)
	ourSide := storeSet
	if c.reads {
		ourSide = storeGet
	}
	ours, err := ourSide(ctx, store, all)
	if err != nil {
		return harness.Outcome{}, err
	}
	theirs, err := c.peer(ctx, env, client, all)
	if err != nil {
		return harness.Outcome{}, err
	}

	rounds, err := c.plan.Compare(ctx, env, ours, theirs)
	if err != nil {
		return harness.Outcome{}, err
	}
	return c.outcome(rounds), nil
}

// generate returns enough configs that each write saves a new config, and no config is read from Redis
// twice in a round.
func (c configs) generate(env *harness.Env) []*taskconfig.Config {
	const maxContents = 1200 // further configs differ from these only in their ids
	n := c.plan.Operations(env)
	if c.reads {
		n = min(c.plan.PerRound(env), maxContents)
	}
	r := env.Rand()
	contents := taskconfig.Make(r, min(n, maxContents))
	return taskconfig.Copies(r, contents, n)
}

func storeGet(ctx context.Context, store *redisstate.Store, configs []*taskconfig.Config) (harness.Op, error) {
	refs, err := save(ctx, store, configs)
	if err != nil {
		return nil, err
	}
	typed := redisstate.For[taskconfig.Config](store)
	return func(ctx context.Context, n int) error {
		_, _, err := typed.Get(ctx, refs[n%len(refs)].Key())
		return err
	}, nil
}

func storeSet(_ context.Context, store *redisstate.Store, configs []*taskconfig.Config) (harness.Op, error) {
	typed := redisstate.For[taskconfig.Config](store)
	return func(ctx context.Context, n int) error {
		_, err := typed.Set(ctx, workflowOf(n), configs[n].ID, configs[n])
		return err
	}, nil
}

// badgerGet reads from a database with the options of Compozy.
func badgerGet(_ context.Context, env *harness.Env, _ *redis.Client, configs []*taskconfig.Config) (harness.Op, error) {
	dir, err := env.Dir()
	if err != nil {
		return nil, err
	}
	if err := fillBadger(dir, configs); err != nil {
		return nil, err
	}
	store, err := openBadger(env, dir)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, n int) error { return store.Decode(ctx, configs[n%len(configs)].ID) }, nil
}

// fillBadger writes configs into a new database, as Compozy did.
func fillBadger(dir string, configs []*taskconfig.Config) error {
	db, err := badger.Open(badger.DefaultOptions(dir).WithLogger(nil))
	if err != nil {
		return err
	}
	batch := db.NewWriteBatch()
	defer batch.Cancel()
	for _, c := range configs {
		text, err := json.Marshal(c)
		if err == nil {
			err = batch.Set([]byte(c.ID), text)
		}
		if err != nil {
			return errors.Join(err, db.Close())
		}
	}
	return errors.Join(batch.Flush(), db.Close())
}

func rueidisGet(ctx context.Context, env *harness.Env, goRedis *redis.Client, configs []*taskconfig.Config) (harness.Op, error) {
	if err := setAll(ctx, goRedis, configs); err != nil {
		return nil, err
	}
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{goRedis.Options().Addr}})
	if err != nil {
		return nil, err
	}
	env.Cleanup(func() error {
		client.Close()
		return nil
	})
	return func(ctx context.Context, n int) error { // the warm-up fills the cache
		get := client.B().Get().Key(configs[n%len(configs)].ID).Cache()
		return client.DoCache(ctx, get, time.Hour).DecodeJSON(new(taskconfig.Config))
	}, nil
}

func goRedisGet(ctx context.Context, _ *harness.Env, client *redis.Client, configs []*taskconfig.Config) (harness.Op, error) {
	if err := setAll(ctx, client, configs); err != nil {
		return nil, err
	}
	return func(ctx context.Context, n int) error {
		text, err := client.Get(ctx, configs[n%len(configs)].ID).Bytes()
		if err != nil {
			return err
		}
		return json.Unmarshal(text, new(taskconfig.Config))
	}, nil
}

func goRedisSet(_ context.Context, _ *harness.Env, client *redis.Client, configs []*taskconfig.Config) (harness.Op, error) {
	return func(ctx context.Context, n int) error {
		text, err := json.Marshal(configs[n])
		if err != nil {
			return err
		}
		return client.Set(ctx, configs[n].ID, text, redisstate.DefaultTTL).Err()
	}, nil
}

// setAll saves configs as JSON under their ids, 500 in each round trip.
func setAll(ctx context.Context, client *redis.Client, configs []*taskconfig.Config) error {
	for batch := range slices.Chunk(configs, 500) {
		_, err := client.Pipelined(ctx, func(p redis.Pipeliner) error {
			for _, c := range batch {
				text, err := json.Marshal(c)
				if err != nil {
					return err
				}
				p.Set(ctx, c.ID, text, redisstate.DefaultTTL)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// runMemory measures the memory that a config takes in Redis. It saves new configs in each round, because the same
// configs would give the same result in every round.
func runMemory(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	r := env.Rand()
	var pairs []harness.Pair
	for range env.Rounds() {
		configs := taskconfig.Make(r, env.Size(5000, 200))
		err := env.Scope(func(env *harness.Env) error {
			pair, err := memoryPerConfig(ctx, env, configs)
			pairs = append(pairs, pair)
			return err
		})
		if err != nil {
			return harness.Outcome{}, err
		}
	}
	return harness.Ratio(harness.Bytes, pairs), nil
}

// memoryPerConfig saves configs on a new server, first with the store and then as plain JSON.
func memoryPerConfig(ctx context.Context, env *harness.Env, configs []*taskconfig.Config) (harness.Pair, error) {
	const poolSize = 1
	server, client, err := env.Redis(ctx, poolSize)
	if err != nil {
		return harness.Pair{}, err
	}
	store, err := newStore(ctx, env, redisstate.Options{URL: server.URL(), Compression: redisstate.CompressionZstd})
	if err != nil {
		return harness.Pair{}, err
	}

	ours, err := growth(ctx, client, func() error {
		_, err := save(ctx, store, configs)
		return err
	})
	if err != nil {
		return harness.Pair{}, err
	}
	theirs, err := growth(ctx, client, func() error { return setAll(ctx, client, configs) })
	if err != nil {
		return harness.Pair{}, err
	}
	n := float64(len(configs))
	return harness.Pair{Ours: ours / n, Theirs: theirs / n}, nil
}

// growth returns by how many bytes write makes the server's memory grow, without the buffers of
// its clients.
func growth(ctx context.Context, client *redis.Client, write func() error) (float64, error) {
	used := func() float64 {
		info := client.InfoMap(ctx, "memory")
		used, _ := strconv.ParseFloat(info.Item("Memory", "used_memory"), 64)
		clients, _ := strconv.ParseFloat(info.Item("Memory", "mem_clients_normal"), 64)
		return used - clients
	}
	before := used()
	if err := write(); err != nil {
		return 0, err
	}
	grown := used() - before
	if grown <= 0 {
		return 0, fmt.Errorf("the server's memory grew by %.0f bytes", grown)
	}
	return grown, nil
}
