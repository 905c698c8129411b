package contract

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/redisstate"
)

// embeddedConfigs returns a backend on embedded Redis.
func embeddedConfigs(tb testing.TB) ConfigStoreBackend {
	tb.Helper()
	return ConfigStoreOnRedis(tb, embedded(tb))
}

// Promise: exact-config
func TestConfigStore_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	tally := ConfigStore(t, embeddedConfigs)
	t.Cleanup(func() {
		if tally.Kept() != tally.Cases() || tally.Cases() == 0 {
			t.Errorf("got %d of %d passed cases; want all", tally.Kept(), tally.Cases())
		}
	})
}

// Stores with a fault, which the suite has to find.
type (
	returnsCurrent   struct{ Store }
	losesOverwritten struct{ Store }
	writesHalf       struct{ Store }
	ignoresTTL       struct{ Store }
	ignoresDigest    struct{ Store }
)

func (s returnsCurrent) Get(ctx context.Context, key redisstate.Key) (redisstate.Config, error) {
	return s.Store.Get(ctx, redisstate.ID(key.ID))
}

func (s losesOverwritten) Set(ctx context.Context, entries ...redisstate.Entry) ([]redisstate.Ref, error) {
	for _, e := range entries {
		_, _ = s.Delete(ctx, redisstate.ID(e.ID))
	}
	return s.Store.Set(ctx, entries...)
}

func (s writesHalf) Set(ctx context.Context, entries ...redisstate.Entry) ([]redisstate.Ref, error) {
	if len(entries) > 1 {
		_, _ = s.Store.Set(ctx, entries[0])
	}
	return s.Store.Set(ctx, entries...)
}

func (s ignoresTTL) Set(ctx context.Context, entries ...redisstate.Entry) ([]redisstate.Ref, error) {
	for i := range entries {
		entries[i].TTL = 0
	}
	return s.Store.Set(ctx, entries...)
}

func (s ignoresDigest) Delete(ctx context.Context, keys ...redisstate.Key) (int, error) {
	for i := range keys {
		keys[i].Digest = ""
	}
	return s.Store.Delete(ctx, keys...)
}

// failureRecorder is a testing.TB that only records whether the test failed.
type failureRecorder struct {
	testing.TB
	failed atomic.Bool
}

func (r *failureRecorder) Error(...any)          { r.failed.Store(true) }
func (r *failureRecorder) Errorf(string, ...any) { r.failed.Store(true) }
func (r *failureRecorder) Fatal(...any) {
	r.failed.Store(true)
	runtime.Goexit()
}
func (r *failureRecorder) Fatalf(string, ...any) {
	r.failed.Store(true)
	runtime.Goexit()
}

// passes reports whether the stores that wrap returns pass a case.
func passes(t *testing.T, caseName string, wrap func(Store) Store) bool {
	t.Helper()
	at := slices.IndexFunc(configStoreCases, func(c testCase[ConfigStoreBackend]) bool { return c.name == caseName })
	if at < 0 {
		t.Fatalf("there is no case %q", caseName)
	}
	r := &failureRecorder{TB: t}
	backend := embeddedConfigs(t)
	open := backend.Open
	backend.Open = func(tb testing.TB, opts redisstate.Options) Store { return wrap(open(tb, opts)) }
	var done sync.WaitGroup
	done.Go(func() { configStoreCases[at].run(r, backend) })
	done.Wait()
	return !r.failed.Load()
}

func TestConfigStore_rejects_stores_with_a_fault(t *testing.T) {
	t.Parallel()
	for caseName, wrap := range map[string]func(Store) Store{
		"reads current content by id and overwritten content by digest": func(s Store) Store { return returnsCurrent{s} },
		"keeps each digest's content while many write the same id":      func(s Store) Store { return losesOverwritten{s} },
		"writes nothing when an entry is invalid":                       func(s Store) Store { return writesHalf{s} },
		"expires each content after its TTL":                            func(s Store) Store { return ignoresTTL{s} },
		"deletes all versions by id and one version by digest":          func(s Store) Store { return ignoresDigest{s} },
	} {
		t.Run(caseName, func(t *testing.T) {
			t.Parallel()
			if !passes(t, caseName, func(s Store) Store { return s }) {
				t.Error("the case rejects a store without a fault")
			}
			if passes(t, caseName, wrap) {
				t.Error("the case accepts a store with a fault")
			}
		})
	}
}
