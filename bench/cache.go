//go:build unix

package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/redisstate"
)

func cacheRows() []harness.Row {
	return []harness.Row{{
		Key: "cache_hit_rate", Target: harness.AtLeast(0.95),
		How: "reads without the database: 4 workers run 1,000 workflows, each saves 8 of 10,000 configs (Zipf, s = 1.1) and reads them on random workers; memory of the workers alone",
		Run: runHitRate,
	}}
}

func runHitRate(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	r := env.Rand()
	configs := taskconfig.Make(r, env.Size(10_000, 100))
	var rates []harness.Pair
	for range env.Rounds() {
		err := env.Scope(func(env *harness.Env) error {
			server, _, err := env.Redis(ctx, 1)
			if err != nil {
				return err
			}
			workers := make([]storeWorker, 4)
			for i := range workers {
				workers[i], err = newStore(ctx, env, redisstate.Options{URL: server.URL()})
				if err != nil {
					return err
				}
			}
			group, ctx := errgroup.WithContext(ctx)
			group.SetLimit(50)
			for range env.Size(1000, 10) {
				seed := r.Uint64()
				group.Go(func() error { return runTasks(ctx, workers, configs, rand.New(rand.NewPCG(seed, 0))) })
			}
			if err := group.Wait(); err != nil {
				return err
			}
			rate, err := hitRate(workers)
			rates = append(rates, rate)
			return err
		})
		if err != nil {
			return harness.Outcome{}, err
		}
	}
	return harness.OursOnly(harness.Part, rates), nil
}

// runTasks saves the configs of a workflow's tasks and reads each on a random worker.
func runTasks(ctx context.Context, workers []storeWorker, configs []*taskconfig.Config, r *rand.Rand) error {
	zipf := rand.NewZipf(r, 1.1, 1, uint64(len(configs)-1))
	var entries []redisstate.Entry
	for range 8 {
		c := configs[zipf.Uint64()]
		entries = append(entries, redisstate.Entry{ID: c.ID, Value: c})
	}
	refs, err := workers[r.IntN(len(workers))].store.Set(ctx, entries...)
	if err != nil {
		return err
	}
	for _, ref := range refs {
		if _, _, err := redisstate.For[taskconfig.Config](workers[r.IntN(len(workers))].store).Get(ctx, ref.Key()); err != nil {
			return err
		}
	}
	return nil
}

// hitRate returns the hit rate by the workers' metrics, and that of their memory alone.
func hitRate(workers []storeWorker) (rate harness.Pair, err error) {
	counts := map[string]float64{} // by metric and label
	for _, w := range workers {
		families, err := w.registry.Gather()
		if err != nil {
			return rate, err
		}
		for _, family := range families {
			for _, metric := range family.GetMetric() {
				for _, label := range metric.GetLabel() {
					counts[family.GetName()+" "+label.GetValue()] += metric.GetCounter().GetValue()
				}
			}
		}
	}
	near, redis := counts["redis_cache_hits near"], counts["redis_cache_hits redis"]
	if near == 0 || redis == 0 {
		return rate, fmt.Errorf("a cache has no hits, so its metrics must be wrong: %v", counts)
	}
	reads := near + redis + counts["redis_cache_misses redis"]
	return harness.Pair{Ours: (near + redis) / reads, Theirs: near / reads}, nil
}
