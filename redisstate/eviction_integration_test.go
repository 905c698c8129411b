//go:build integration

package redisstate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

var largeText = strings.Repeat("x", 12_000)

// moreThanFit is more values of largeText than an evicting Redis of these tests holds.
const moreThanFit = 600

func startEvicting(t *testing.T, policy string, options ...redistest.Option) (*redistest.Server, *redis.Client) {
	t.Helper()
	server := redistest.Start(t, append(options, redistest.WithConfig("maxmemory", "6mb"), redistest.WithConfig("maxmemory-policy", policy))...)
	return server, server.ControlClient(t)
}

func evictedKeys(t *testing.T, control *redis.Client) string {
	t.Helper()
	return control.InfoMap(t.Context(), "stats").Item("Stats", "evicted_keys")
}

// writeAsAnotherProgram writes n values. A ttl of 0 means none.
func writeAsAnotherProgram(t *testing.T, control *redis.Client, n int, ttl time.Duration) {
	t.Helper()
	for i := range n {
		must(t, control.Set(t.Context(), fmt.Sprint("other:", i), largeText, ttl).Err())
	}
}

// wantRejection writes until a write is rejected, and checks that nothing was evicted for that.
func wantRejection(t *testing.T, control *redis.Client, write func(id string) error) {
	t.Helper()
	before := evictedKeys(t, control)
	var err error
	written := 0
	for ; err == nil && written < moreThanFit; written++ {
		err = write(fmt.Sprint(written))
	}
	if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "raise maxmemory") || written < 5 {
		t.Errorf("got %v for write %d; want ErrUnavailable when Redis is full", err, written)
	}
	if after := evictedKeys(t, control); after != before {
		t.Errorf("the evicted keys have gone from %s to %s", before, after)
	}
}

func savingConfigs(t *testing.T, client redis.UniversalClient) func(id string) error {
	store := newStore(t, client, Options{})
	return func(id string) error {
		_, err := store.Set(t.Context(), Entry{ID: id, Value: largeText})
		return err
	}
}

// Promise: no-eviction
func TestWrites_are_rejected_before_Redis_evicts(t *testing.T) {
	t.Parallel()
	for name, writer := range map[string]func(*testing.T, redis.UniversalClient) func(id string) error{
		"configs": savingConfigs,
		"metadata": func(t *testing.T, client redis.UniversalClient) func(string) error {
			store := newStore(t, client, Options{})
			return func(id string) error { return store.SetMetadata(t.Context(), id, []byte(largeText), 0) }
		},
		"sessions": func(t *testing.T, client redis.UniversalClient) func(string) error {
			sessions, err := NewSessions(client, quiet())
			must(t, err)
			return func(id string) error {
				session, _ := sessions.Open(id)
				return session.Set(t.Context(), "text", largeText)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, control := startEvicting(t, "volatile-lru")
			write := writer(t, server.Client(t))
			wantRejection(t, control, write)
			must(t, control.ConfigSet(t.Context(), "maxmemory", "20mb").Err())
			testinfra.Eventually(t, "writes succeed again", func() bool { return write("later") == nil })
		})
	}
}

func TestCache_stores_no_state_that_would_make_Redis_evict(t *testing.T) {
	t.Parallel()
	server, control := startEvicting(t, "allkeys-lru")
	load := func(context.Context, string) (string, error) { return largeText, nil }
	cache, err := NewCache(server.Client(t), CacheOptions[string]{Kind: "text", Load: load, TTL: time.Hour}, quiet())
	must(t, err)
	defer cache.Close()
	for i := range moreThanFit {
		_, err := cache.Get(t.Context(), fmt.Sprint(i))
		must(t, err)
	}
	if evicted := evictedKeys(t, control); evicted != "0" {
		t.Errorf("Redis has evicted %s keys", evicted)
	}
	save := savingConfigs(t, server.Client(t))
	for i := range 10 { // the states have left room
		must(t, save(fmt.Sprint(i)))
	}
}

func TestWrites_are_rejected_unless_another_program_uses_Redis_as_a_cache(t *testing.T) {
	t.Parallel()
	const rules = "on >secret resetkeys ~temporal-redis:* +@all -@admin -@dangerous +info" // as in docs/acl.md
	for name, test := range map[string]struct {
		others  int
		ttl     time.Duration
		deleted bool
		isCache bool
	}{
		"a cache":                {others: moreThanFit, ttl: time.Hour, isCache: true},
		"a former cache":         {others: moreThanFit, ttl: time.Hour, deleted: true},
		"a neighbor with room":   {others: 150, ttl: time.Hour},
		"a neighbor without TTL": {others: 360},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, control := startEvicting(t, "volatile-lru", redistest.WithUser("worker", strings.Fields(rules)...))
			writeAsAnotherProgram(t, control, test.others, test.ttl)
			if test.deleted {
				must(t, control.FlushAll(t.Context()).Err())
			}
			write := savingConfigs(t, connect(t, Options{URL: server.URLFor("worker", "secret")}).Client())
			if !test.isCache {
				wantRejection(t, control, write)
				return
			}
			for i := range 100 {
				must(t, write(fmt.Sprint(i)))
			}
		})
	}
}

func TestWrites_to_a_Cluster_are_rejected_only_for_its_full_master(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, redistest.WithConfig("maxmemory-policy", "volatile-lru"))
	store := newStore(t, connect(t, Options{URL: cluster.URL()}).Client(), Options{})
	masterOf := func(id string) *redistest.Server {
		slot, err := cluster.Slot(t.Context(), store.space.Config(id))
		must(t, err)
		master, _, err := cluster.Owner(t.Context(), slot)
		must(t, err)
		return master
	}
	full := masterOf("0")
	must(t, full.ControlClient(t).ConfigSet(t.Context(), "maxmemory", "3mb").Err())
	var stored []Entry
	for i := range 12 {
		e := Entry{ID: fmt.Sprint(i), Value: strings.Repeat("x", 1_000_000)}
		_, err := store.Set(t.Context(), e)
		if hasRoom := masterOf(e.ID) != full; hasRoom != (err == nil) {
			t.Errorf("%s: got %v; its master has room: %t", e.ID, err, hasRoom)
		} else if hasRoom {
			stored = append(stored, Entry{ID: e.ID, Value: "short"})
		}
	}
	if _, err := store.Set(t.Context(), stored...); err == nil || !strings.Contains(err.Error(), "raise maxmemory") {
		t.Errorf("got %v; want a rejection, because the full master would get some of the previous versions", err)
	}
}
