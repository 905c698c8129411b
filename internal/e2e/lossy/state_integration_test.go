//go:build integration

package lossy

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

// readsSeeAllCommits checks that a read of a cache sees each commit that returned before the read started.
func readsSeeAllCommits(t *trial) {
	// A read proposes a new guard each time it is sent, and TCP delivers its bytes at most once. A copy made by the proxy
	// could restore a deleted guard. Requests still arrive twice, when a late one follows the client's retry.
	t.network = t.network.withoutRepeats()
	addr := t.startRedis()
	var counts cacheCounts
	for i := range 12 {
		r := &row{trial: t, kind: fmt.Sprint("row", i), counts: &counts}
		conn := t.connect(addr)
		open := func() *redisstate.Cache[int64] {
			cache, err := redisstate.NewCache(conn, redisstate.CacheOptions[int64]{Kind: r.kind, Load: r.load}, redisstate.Options{})
			must(t, err)
			return cache
		}
		writer := open()
		t.addClient(100, func() { r.change(writer) })
		for range 4 {
			reader := open()
			t.addClient(100, func() { r.read(reader) })
		}
	}
	t.run()
	t.wantSome("commits", counts.commits.Load())
	t.wantSome("cache hits", counts.hits.Load())
}

type cacheCounts struct{ commits, hits atomic.Int64 }

// row is a row of a database, with one writer.
type row struct {
	*trial
	kind      string
	counts    *cacheCounts
	version   atomic.Int64
	confirmed atomic.Int64 // the version of the last commit that has returned

	loadsStarted, loadsEnded atomic.Int64
}

func (r *row) load(context.Context, string) (int64, error) {
	r.loadsStarted.Add(1)
	defer r.loadsEnded.Add(1)
	version := r.version.Load()
	r.pauseUpTo(40 * time.Millisecond) // a commit can overtake the database's reply
	return version, nil
}

func (r *row) change(cache *redisstate.Cache[int64]) {
	// A commit that arrives late keeps a row out of the cache for a while. So start with a row that is cached.
	for tries := 0; r.version.Load() == 0 && r.counts.hits.Load() == 0 && tries < 1000; tries++ {
		r.read(cache)
	}
	changes := cache.Changes()
	changes.Invalidate("1")
	err := changes.Commit(r.Context(), func(context.Context) error {
		r.version.Add(1)
		return nil
	})
	if err == nil {
		r.confirmed.Store(r.version.Load())
		r.counts.commits.Add(1)
	}
	r.pauseUpTo(30 * time.Millisecond)
}

func (r *row) read(cache *redisstate.Cache[int64]) {
	confirmed, loads := r.confirmed.Load(), r.loadsEnded.Load()
	if got, err := cache.Get(r.Context(), "1"); err != nil || got < confirmed {
		r.Errorf("%s: got version %d, %v, after the commit of version %d had returned", r.kind, got, err, confirmed)
	}
	if r.loadsStarted.Load() == loads {
		r.counts.hits.Add(1)
	}
}

// incrementsCountOnce checks that a confirmed increment counts once, one with ErrOutcomeUnknown at most once, and one
// with another error never.
func incrementsCountOnce(t *trial) {
	t.network = t.network.withoutRepeats() // Counters never send an increment twice, and neither does TCP
	counters, err := redisstate.NewCounters(t.connect(t.startRedis()), redisstate.Options{})
	must(t, err)
	var confirmed atomic.Int64
	for _, name := range []string{"a", "b", "c"} {
		var last, unknown int64
		t.addClient(150, func() {
			got, err := counters.Incr(t.Context(), name, 1)
			if errors.Is(err, redisstate.ErrOutcomeUnknown) {
				unknown++
			}
			if err != nil {
				return
			}
			if got <= last || got > last+unknown+1 {
				t.Errorf("%s: got %d after %d, with %d unknown outcomes in between", name, got, last, unknown)
			}
			unknown -= got - last - 1
			if !t.isRough() { // the other increments can no longer arrive
				unknown = 0
			}
			last = got
			confirmed.Add(1)
		})
	}
	t.run()
	t.wantSome("confirmed increments", confirmed.Load())
}
