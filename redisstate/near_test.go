package redisstate

import (
	"errors"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// cacheCounts are the metrics of reads.
type cacheCounts struct{ nearHits, nearMisses, redisHits, redisMisses int }

func wantCacheCounts(t *testing.T, reg prometheus.Registerer, want cacheCounts) {
	t.Helper()
	m := metricsOf(t, reg)
	count := func(v *prometheus.CounterVec, label string) int {
		return int(testutil.ToFloat64(v.WithLabelValues(label)))
	}
	got := cacheCounts{
		nearHits:    count(m.CacheHits, telemetry.CacheNear),
		nearMisses:  count(m.CacheMisses, telemetry.CacheNear),
		redisHits:   count(m.CacheHits, telemetry.CacheRedis),
		redisMisses: count(m.CacheMisses, telemetry.CacheRedis),
	}
	if got != want {
		t.Errorf("got %+v; want %+v", got, want)
	}
}

// Promise: configs-in-memory
func TestNearCache_serves_refs_without_Redis(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	o := quiet()
	store := newStore(t, newClient(t, server), o)
	typed := For[doc](store)
	ref, err := typed.Set(t.Context(), "wf", "a", &doc{"a", 1})
	must(t, err)
	server.Close()
	for range 3 {
		if got, gotRef, err := typed.Get(t.Context(), ref.Key()); err != nil || got.N != 1 || gotRef != ref {
			t.Fatalf("got %v, %v, %v; want the config and %v", got, gotRef, err, ref)
		}
	}
	if found, err := typed.GetMany(t.Context(), ref.Key()); err != nil || found[ref.Key()].N != 1 {
		t.Fatalf("got %v, %v; want the config", found, err)
	}
	wantCacheCounts(t, o.Registerer, cacheCounts{nearHits: 4})
}

func TestNearCache_counts_hits_and_misses_of_each_cache(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	writer := newStore(t, newClient(t, server), quiet())
	ref := save(t, writer, Entry{ID: "a", Value: doc{"a", 1}})[0]
	o := quiet()
	store := newStore(t, newClient(t, server), o)
	for _, key := range []Key{
		ref.Key(), // a near miss, and a hit in Redis
		ref.Key(), // a near hit
		ID("a"),   // a hit in Redis
		ID("b"),   // a miss in Redis
	} {
		_, _ = store.Get(t.Context(), key)
	}
	_, _ = store.GetMany(t.Context(), ref.Key(), ID("a"), ID("b"))
	wantCacheCounts(t, o.Registerer, cacheCounts{nearHits: 2, nearMisses: 1, redisHits: 3, redisMisses: 2})
}

func TestNearCache_reports_cached_configs_without_a_read(t *testing.T) {
	t.Parallel()
	o := quiet()
	store := newStore(t, newClient(t, newServer(t)), o)
	pinned := save(t, store, Entry{ID: "a", Value: 1})[0].Key()
	otherID := Key{ID: "b", Digest: pinned.Digest}
	for key, want := range map[Key]bool{pinned: true, ID("a"): false, ID("b"): false, otherID: false} {
		if got := store.Near(key); got != want {
			t.Errorf("%v: got %v; want %v", key, got, want)
		}
	}
	wantCacheCounts(t, o.Registerer, cacheCounts{})
	must(t, store.Close())
	if store.Near(pinned) {
		t.Error("got true after Close; want false")
	}
}

func TestTyped_gives_each_caller_its_own_value(t *testing.T) {
	t.Parallel()
	store := newStore(t, newClient(t, newServer(t)), quiet())
	key := save(t, store, Entry{ID: "a", Value: map[string]int{"n": 1}})[0].Key()
	typed := For[map[string]int](store)
	config, err := store.Get(t.Context(), key)
	must(t, err)
	ofAttempt, _ := FromContext(WithConfig(t.Context(), config))
	get := func(key Key) (*map[string]int, error) {
		v, _, err := typed.Get(t.Context(), key)
		return v, err
	}
	for name, read := range map[string]func() (*map[string]int, error){
		"Get by ref":            func() (*map[string]int, error) { return get(key) },
		"Get by id":             func() (*map[string]int, error) { return get(ID("a")) },
		"Decode":                func() (*map[string]int, error) { return Decode[map[string]int](config) },
		"Decode in an activity": func() (*map[string]int, error) { return Decode[map[string]int](ofAttempt) },
		"GetMany": func() (*map[string]int, error) {
			found, err := typed.GetMany(t.Context(), key)
			return found[key], err
		},
	} {
		for range 2 {
			v, err := read()
			must(t, err)
			if (*v)["n"] != 1 {
				t.Errorf("%s: got %v; want what was saved", name, *v)
			}
			(*v)["n"]++
		}
	}
}

func TestNearCache_hit_allocates_nothing(t *testing.T) {
	server := newServer(t)
	store := newStore(t, newClient(t, server), quiet())
	typed := For[doc](store)
	ref, err := typed.Set(t.Context(), "", "a", &doc{"a", 1})
	must(t, err)
	key, ctx := ref.Key(), t.Context()
	if n := testing.AllocsPerRun(1000, func() { _, _ = store.Get(ctx, key) }); n > 0.01 {
		t.Fatalf("got %v allocations per hit; want 0", n)
	}
}

func TestGet_by_id_does_not_read_from_memory(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s := newStore(t, newClient(t, server), Options{})
	save(t, s, Entry{ID: "a", Value: 1})
	if _, err := s.Get(t.Context(), ID("a")); err != nil {
		t.Fatal(err)
	}
	server.FlushAll()
	if _, err := s.Get(t.Context(), ID("a")); !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v after a flush; want ErrNotFound", err)
	}
}
