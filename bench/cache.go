//go:build unix

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// cacheRows measure how far the hit rates of the caches are below the best possible ones. They count the
// calls of the function that stands for a database, instead of trusting the caches' own metrics.
func cacheRows() []harness.Row {
	return []harness.Row{
		{
			Key: "cache_hit_rate", Target: harness.AtMost(0.03),
			How: "reads without a call of the `Source`: Redis starts empty, and 1,000 workflows each read 8 of 10,000 configs (Zipf, s = 1.1) " +
				"on 4 workers; one load for each config that is read. The value is the difference",
			Run: runConfigHitRate,
		},
		{
			Key: "state_hit_rate", Target: harness.AtMost(0.03),
			How: "reads without a load: 200 states on 4 workers, each with 10 commits and 5 reads after each; one load for each commit. " +
				"The value is the difference",
			Run: func(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
				return hitRates(env, func(env *harness.Env, r *rand.Rand) (readCounts, error) { return readStates(ctx, env, r) })
			},
		},
	}
}

const (
	cacheWorkers       = 4
	concurrentReaders  = 50
	configsPerWorkflow = 8
	commitsPerState    = 10
	readsPerCommit     = 5
)

// readCounts is the result of a round. No read-through cache needs fewer than minLoads loads.
type readCounts struct{ reads, loads, minLoads int }

// hitRates returns how far the measured hit rates are below the best possible ones. It runs each round
// in its own environment.
func hitRates(env *harness.Env, round func(*harness.Env, *rand.Rand) (readCounts, error)) (harness.Outcome, error) {
	r := env.Rand()
	var rates []harness.Pair
	for range env.Rounds() {
		var c readCounts
		err := env.Scope(func(env *harness.Env) (err error) {
			c, err = round(env, r)
			return err
		})
		if err != nil {
			return harness.Outcome{}, err
		}
		rate := func(loads int) float64 { return 1 - float64(loads)/float64(c.reads) }
		rates = append(rates, harness.Pair{Ours: rate(c.loads), Theirs: rate(c.minLoads)})
	}
	return harness.Shortfall(harness.Part, rates), nil
}

func runConfigHitRate(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	configs := taskconfig.Make(env.Rand(), env.Size(10_000, 100))
	database := make(map[string]*taskconfig.Config)
	for _, c := range configs {
		database[c.ID] = c
	}
	// The configs are saved in this Redis only to obtain their references. The workers use another Redis, which starts
	// empty.
	server, _, err := env.Redis(ctx, 1)
	if err != nil {
		return harness.Outcome{}, err
	}
	elsewhere, err := newStore(ctx, env, redisstate.Options{URL: server.URL()})
	if err != nil {
		return harness.Outcome{}, err
	}
	refs, err := save(ctx, elsewhere, configs)
	if err != nil {
		return harness.Outcome{}, err
	}
	return hitRates(env, func(env *harness.Env, r *rand.Rand) (readCounts, error) {
		return readConfigs(ctx, env, r, database, refs)
	})
}

// readConfigs reads configs by reference, each on a random worker.
func readConfigs(ctx context.Context, env *harness.Env, r *rand.Rand, database map[string]*taskconfig.Config, refs []redisstate.Ref) (readCounts, error) {
	server, _, err := env.Redis(ctx, 1)
	if err != nil {
		return readCounts{}, err
	}
	var loads atomic.Int64
	source := redisstate.SourceFunc(func(_ context.Context, key redisstate.Key) (redisstate.Entry, error) {
		loads.Add(1)
		return redisstate.Entry{Value: database[key.ID]}, nil
	})
	stores := make([]*redisstate.Store, cacheWorkers)
	for i := range stores {
		if stores[i], err = newStore(ctx, env, redisstate.Options{URL: server.URL(), Source: source}); err != nil {
			return readCounts{}, err
		}
	}

	reads := env.Size(1000, 10) * configsPerWorkflow
	zipf := rand.NewZipf(r, 1.1, 1, uint64(len(refs)-1))
	distinct := make(map[redisstate.Ref]bool)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentReaders)
	for range reads {
		ref, store := refs[zipf.Uint64()], stores[r.IntN(cacheWorkers)]
		distinct[ref] = true
		group.Go(func() error {
			_, err := store.Get(ctx, ref.Key())
			return err
		})
	}
	err = group.Wait()
	return readCounts{reads: reads, loads: int(loads.Load()), minLoads: len(distinct)}, err
}

// readStates changes and reads many states concurrently. Each state is a counter that every commit increments.
func readStates(ctx context.Context, env *harness.Env, r *rand.Rand) (readCounts, error) {
	server, _, err := env.Redis(ctx, 1)
	if err != nil {
		return readCounts{}, err
	}
	database := make(map[string]*atomic.Int64)
	for i := range env.Size(200, 5) {
		database[strconv.Itoa(i)] = new(atomic.Int64)
	}
	var loads atomic.Int64
	load := func(_ context.Context, id string) (int64, error) {
		loads.Add(1)
		return database[id].Load(), nil
	}
	caches := make([]*redisstate.Cache[int64], cacheWorkers)
	for i := range caches {
		if caches[i], err = newCache(ctx, env, server.URL(), load); err != nil {
			return readCounts{}, err
		}
	}

	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentReaders)
	for id, row := range database {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		anyWorker := func() *redisstate.Cache[int64] { return caches[own.IntN(cacheWorkers)] }
		group.Go(func() error { return commitAndRead(ctx, anyWorker, id, row) })
	}
	err = group.Wait()
	commits := len(database) * commitsPerState
	return readCounts{reads: commits * readsPerCommit, loads: int(loads.Load()), minLoads: commits}, err
}

// commitAndRead changes a state several times, and reads it after each commit. It fails on a stale read,
// which would otherwise count as a hit.
func commitAndRead(ctx context.Context, anyWorker func() *redisstate.Cache[int64], id string, row *atomic.Int64) error {
	for range commitsPerState {
		changes := anyWorker().Changes()
		changes.Invalidate(id)
		err := changes.Commit(ctx, func(context.Context) error {
			row.Add(1)
			return nil
		})
		if err != nil {
			return err
		}
		for range readsPerCommit {
			state, err := anyWorker().Get(ctx, id)
			if err != nil {
				return err
			}
			if state != row.Load() {
				return fmt.Errorf("read the state of commit %d after commit %d", state, row.Load())
			}
		}
	}
	return nil
}

// newCache creates a state cache with its own plugin and connections, as a separate worker would have.
func newCache(ctx context.Context, env *harness.Env, url string, load func(context.Context, string) (int64, error)) (*redisstate.Cache[int64], error) {
	plugin, err := pluginWith(ctx, env, worker.Options{Redis: redisstate.Options{URL: url}})
	if err != nil {
		return nil, err
	}
	client, options, err := plugin.Redis(ctx)
	if err != nil {
		return nil, err
	}
	cache, err := redisstate.NewCache(client, redisstate.CacheOptions[int64]{Kind: "workflow", Load: load}, options)
	if err == nil {
		env.Cleanup(cache.Close)
	}
	return cache, err
}
