//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/redisstate"
)

// configRows measure reads and writes of task configs of 2 KB by one caller.
func configRows() []harness.Row {
	// The batches make the slices of both sides last about 8 ms.
	decoding := harness.Plan{Slices: 10, Samples: 25, Batch: 2000, TheirBatch: 10}
	return []harness.Row{
		{
			Key: "config_hit_vs_badger", Target: harness.AtLeast(100),
			How: "typed read from memory; Badger 4.7 and JSON",
			Run: configs{plan: decoding, read: true, other: badgerGet, outcome: harness.Throughput}.run,
		},
		{
			Key: "config_hit_vs_rueidis", Target: harness.AtLeast(80),
			How: "the same; rueidis' client-side cache and JSON",
			Run: configs{plan: decoding, read: true, other: rueidisGet, outcome: harness.Throughput}.run,
		},
		{
			Key: "config_miss_vs_goredis", Target: harness.AtMost(1.15),
			How: "typed read from Redis; GET and JSON",
			Run: configs{
				plan: harness.Plan{Slices: 30, Samples: 40}, read: true, options: redisstate.Options{NearCacheBytes: -1}, other: goRedisGet,
				outcome: harness.Latency,
			}.run,
		},
		{
			Key: "config_set_vs_goredis", Target: harness.AtMost(1.4),
			How: "new config for a workflow; JSON and SET EX",
			Run: configs{plan: harness.Plan{Slices: 30, Samples: 40}, other: goRedisSet, outcome: harness.Latency}.run,
		},
		{
			Key: "memory_vs_json", Target: harness.AtMost(0.5),
			How: "Redis memory for each config with `Compression: zstd`, index included; SET EX of its JSON",
			Run: runMemory,
		},
	}
}

// configs compares typed reads or writes of our store with those of another library.
type configs struct {
	plan    harness.Plan
	read    bool
	options redisstate.Options
	other   func(ctx context.Context, env *harness.Env, client *redis.Client, configs []*taskconfig.Config) (harness.Op, error)
	outcome func([]harness.Round) harness.Outcome
}

func (c configs) run(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	server, client, err := env.Redis(ctx, redisstate.DefaultPoolSize)
	if err != nil {
		return harness.Outcome{}, err
	}
	c.options.URL = server.URL()
	w, err := newStore(ctx, env, c.options)
	if err != nil {
		return harness.Outcome{}, err
	}
	typed := redisstate.For[taskconfig.Config](w.store)
	// Writes are of new configs, and reads from Redis never repeat one within a round.
	n := c.plan.Operations(env)
	if c.read {
		n = min(c.plan.PerRound(env), 1200)
	}
	r := env.Rand()
	all := taskconfig.Copies(r, taskconfig.Make(r, min(n, 1200)), n)
	ours := func(ctx context.Context, n int) error {
		_, err := typed.Set(ctx, workflowOf(n), all[n].ID, all[n])
		return err
	}
	if c.read {
		refs, err := save(ctx, w.store, all)
		if err != nil {
			return harness.Outcome{}, err
		}
		ours = func(ctx context.Context, n int) error {
			_, _, err := typed.Get(ctx, refs[n%len(refs)].Key())
			return err
		}
	}
	theirs, err := c.other(ctx, env, client, all)
	if err != nil {
		return harness.Outcome{}, err
	}
	rounds, err := c.plan.Compare(ctx, env, ours, theirs)
	if err != nil {
		return harness.Outcome{}, err
	}
	return c.outcome(rounds), nil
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
	db, err := badger.Open(badger.DefaultOptions(dir).WithSyncWrites(true).WithLogger(nil))
	if err != nil {
		return nil, err
	}
	env.Cleanup(db.Close)
	return func(_ context.Context, n int) error {
		return db.View(func(tx *badger.Txn) error {
			item, err := tx.Get([]byte(configs[n%len(configs)].ID))
			if err != nil {
				return err
			}
			return item.Value(func(text []byte) error { return json.Unmarshal(text, new(taskconfig.Config)) })
		})
	}, nil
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

func rueidisGet(ctx context.Context, env *harness.Env, redis *redis.Client, configs []*taskconfig.Config) (harness.Op, error) {
	if err := setAll(ctx, redis, configs); err != nil {
		return nil, err
	}
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{redis.Options().Addr}})
	if err != nil {
		return nil, err
	}
	env.Cleanup(func() error {
		client.Close()
		return nil
	})
	return func(ctx context.Context, n int) error { // the warm-up fills the cache
		return client.DoCache(ctx, client.B().Get().Key(configs[n%len(configs)].ID).Cache(), time.Hour).DecodeJSON(new(taskconfig.Config))
	}, nil
}

func goRedisGet(ctx context.Context, _ *harness.Env, client *redis.Client, configs []*taskconfig.Config) (harness.Op, error) {
	return func(ctx context.Context, n int) error {
		text, err := client.Get(ctx, configs[n%len(configs)].ID).Bytes()
		if err != nil {
			return err
		}
		return json.Unmarshal(text, new(taskconfig.Config))
	}, setAll(ctx, client, configs)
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
	for first := 0; first < len(configs); first += 500 {
		_, err := client.Pipelined(ctx, func(p redis.Pipeliner) error {
			for _, c := range configs[first:min(first+500, len(configs))] {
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

// runMemory saves new configs in each round: the same ones would take the same memory.
func runMemory(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	r := env.Rand()
	var pairs []harness.Pair
	for range env.Rounds() {
		configs := taskconfig.Make(r, env.Size(5000, 200))
		err := env.Scope(func(env *harness.Env) error {
			var pair harness.Pair
			server, client, err := env.Redis(ctx, 1)
			if err != nil {
				return err
			}
			w, err := newStore(ctx, env, redisstate.Options{URL: server.URL(), Compression: redisstate.CompressionZstd})
			if err != nil {
				return err
			}
			pair.Ours, err = growth(ctx, client, func() error {
				_, err := save(ctx, w.store, configs)
				return err
			})
			if err != nil {
				return err
			}
			pair.Theirs, err = growth(ctx, client, func() error { return setAll(ctx, client, configs) })
			pairs = append(pairs, harness.Pair{Ours: pair.Ours / float64(len(configs)), Theirs: pair.Theirs / float64(len(configs))})
			return err
		})
		if err != nil {
			return harness.Outcome{}, err
		}
	}
	return harness.Ratio(harness.Bytes, pairs), nil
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
