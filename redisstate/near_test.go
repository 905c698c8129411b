package redisstate

import (
	"fmt"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// cacheCounts returns the cache metrics of the store with this registry.
func cacheCounts(t *testing.T, reg prometheus.Registerer) (nearHits, nearMisses, hits, misses int) {
	t.Helper()
	m := metricsOf(t, reg)
	read := func(v *prometheus.CounterVec, label string) int {
		return int(testutil.ToFloat64(v.WithLabelValues(label)))
	}
	return read(m.CacheHits, telemetry.CacheNear), read(m.CacheMisses, telemetry.CacheNear),
		read(m.CacheHits, telemetry.CacheRedis), read(m.CacheMisses, telemetry.CacheRedis)
}

// Promise: Workers serve referenced content from memory after its first read, also while Redis is away
func TestNearCache_answers_refs_without_Redis(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	o := quiet()
	store := newStore(t, newClient(t, server), o)
	typed := For[doc](store)
	ref, err := typed.Set(t.Context(), "wf", "a", &doc{"a", 1})
	if err != nil {
		t.Fatal(err)
	}
	server.Close()
	for range 3 {
		if got, gotRef, err := typed.Get(t.Context(), ref.Key()); err != nil || got.N != 1 || gotRef != ref {
			t.Fatalf("got %v, %v, %v", got, gotRef, err)
		}
	}
	if found, err := typed.GetMany(t.Context(), ref.Key()); err != nil || found[ref.Key()].N != 1 {
		t.Fatalf("got %v, %v", found, err)
	}
	hits, misses, redisHits, redisMisses := cacheCounts(t, o.Registerer)
	if hits != 4 || misses != 0 || redisHits != 0 || redisMisses != 0 {
		t.Fatalf("got %d, %d, %d, %d; want 4 near hits and nothing else", hits, misses, redisHits, redisMisses)
	}
}

func TestNearCache_counts_hits_and_misses_of_each_cache(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	writer := newStore(t, newClient(t, server), quiet())
	ref := save(t, writer, Entry{ID: "a", Value: doc{"a", 1}})[0]
	o := quiet()
	store := newStore(t, newClient(t, server), o)
	for _, key := range []Key{ref.Key(), ref.Key(), ID("a"), ID("b")} { // near miss + hit, near hit, hit, miss
		_, _ = store.Get(t.Context(), key)
	}
	_, _ = store.GetMany(t.Context(), ref.Key(), ID("a"), ID("b"))
	if a, b, c, d := cacheCounts(t, o.Registerer); a != 2 || b != 1 || c != 3 || d != 2 {
		t.Fatalf("got near %d/%d, Redis %d/%d; want 2/1, 3/2", a, b, c, d)
	}
}

func TestNearCache_reports_cached_configs_without_a_read(t *testing.T) {
	t.Parallel()
	o := quiet()
	store := newStore(t, newClient(t, newServer(t)), o)
	pinned := save(t, store, Entry{ID: "a", Value: 1})[0].Key()
	before := fmt.Sprint(cacheCounts(t, o.Registerer))
	other := Ref{ID: "b", Digest: pinned.Digest}.Key()
	if !store.Near(pinned) || store.Near(ID("a")) || store.Near(ID("b")) || store.Near(other) {
		t.Error("got another answer than that only the ref of a is cached")
	}
	if after := fmt.Sprint(cacheCounts(t, o.Registerer)); after != before {
		t.Errorf("got the counts %s; want %s", after, before)
	}
	if err := store.Close(); err != nil || store.Near(pinned) {
		t.Errorf("after Close: still cached, or got the error %v", err)
	}
}

func TestNearCache_decodes_a_config_once_per_type(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store := newStore(t, newClient(t, server), quiet())
	ref := save(t, store, Entry{ID: "a", Value: doc{"a", 1}})[0]
	var all sync.WaitGroup
	got := make([]*doc, 32)
	for i := range got {
		key := []Key{ref.Key(), ID("a")}[i%2]
		all.Go(func() { got[i], _, _ = For[doc](store).Get(t.Context(), key) })
	}
	all.Wait()
	for i, v := range got {
		if v == nil || v != got[0] {
			t.Fatalf("reader %d: got %v; want the value of the first reader", i, v)
		}
	}
	generic, _, err := For[map[string]any](store).Get(t.Context(), ref.Key())
	if err != nil || (*generic)["name"] != "a" {
		t.Fatalf("got %v, %v", generic, err)
	}
	if again, _, _ := For[map[string]any](store).Get(t.Context(), ID("a")); again != generic {
		t.Fatal("decoded the second type twice")
	}
	if again, _, _ := For[doc](store).Get(t.Context(), ref.Key()); again != got[0] {
		t.Fatal("decoded the first type again")
	}
}

func TestNearCache_hit_allocates_nothing(t *testing.T) {
	server := newServer(t)
	store := newStore(t, newClient(t, server), quiet())
	typed := For[doc](store)
	ref, err := typed.Set(t.Context(), "", "a", &doc{"a", 1})
	if err != nil {
		t.Fatal(err)
	}
	key, ctx := ref.Key(), t.Context()
	if n := testing.AllocsPerRun(1000, func() { _, _, _ = typed.Get(ctx, key) }); n > 0.01 {
		t.Fatalf("got %v allocations per hit; want 0", n)
	}
}
