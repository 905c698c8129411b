package redisstate

import (
	"errors"
	"net"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// extensions returns how many TTL extensions the store with this registry counted, by outcome.
func extensions(t *testing.T, reg prometheus.Registerer) (sent, failed int) {
	t.Helper()
	m := metricsOf(t, reg)
	read := func(outcome string) int {
		return int(testutil.ToFloat64(m.TTLExtensions.WithLabelValues(outcome)))
	}
	return read(telemetry.ExtensionSent), read(telemetry.ExtensionFailed)
}

// passTime advances the clock by which a store extends configs.
func passTime(s *Store, d time.Duration) {
	e := s.near.extender
	e.started = e.started.Add(-d)
}

func TestReads_extend_the_TTL_without_a_write_per_read(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	writer := newStore(t, newClient(t, server), quiet())
	for name, near := range map[string]int64{"with a near cache": DefaultNearCacheBytes, "without": noNearCache} {
		refs := save(t, writer, Entry{ID: name, Workflow: "wf", Value: 1})
		server.FastForward(DefaultTTL / 2)
		o := quiet()
		o.NearCacheBytes = near
		client := newClient(t, server)
		seen, store := recordCommands(client), newStore(t, client, o)
		for range 500 {
			if _, err := store.Get(t.Context(), refs[0].Key()); err != nil {
				t.Fatal(err)
			}
			if _, err := store.Get(t.Context(), ID(name)); err != nil {
				t.Fatal(err)
			}
		}
		testinfra.Eventually(t, "the extension is sent", func() bool {
			sent, _ := extensions(t, o.Registerer)
			return sent > 0
		})
		if sent, failed := extensions(t, o.Registerer); sent > 2 || failed != 0 { // a read during the first may queue another
			t.Errorf("%s: sent %d, failed %d; want at most 2, 0", name, sent, failed)
		}
		if n := seen.count("pexpire"); n > 6 { // the config, and its index under two conditions
			t.Errorf("%s: 1000 reads made %d writes; want at most 6", name, n)
		}
		if remaining := server.TTL(store.space.Config(name)); remaining != DefaultTTL {
			t.Errorf("%s: got TTL %v; want %v", name, remaining, DefaultTTL)
		}
	}
}

// Configs that were saved together are due together.
func TestReads_extend_many_configs_together(t *testing.T) {
	t.Parallel()
	server, o := newServer(t), quiet()
	client := newClient(t, server)
	store := newStore(t, client, o)
	entries := make([]Entry, 500)
	for i := range entries {
		entries[i] = Entry{ID: strconv.Itoa(i), Value: i}
	}
	refs := save(t, store, entries...)
	passTime(store, DefaultTTL/2)
	requests := &pipelineHook{}
	client.AddHook(requests)
	for _, ref := range refs {
		if _, err := store.Get(t.Context(), ref.Key()); err != nil {
			t.Fatal(err)
		}
	}
	testinfra.Eventually(t, "all are extended", func() bool {
		sent, _ := extensions(t, o.Registerer)
		return sent == len(refs)
	})
	if n := requests.pipelines.Load(); n > 100 {
		t.Errorf("got %d requests for %d configs; want at most 100", n, len(refs))
	}
}

func TestReads_wait_for_a_quarter_of_the_TTL(t *testing.T) {
	t.Parallel()
	const quarter = time.Hour / extensionsPerTTL
	for name, test := range map[string]struct {
		left, pass time.Duration
		due        bool
	}{
		"just saved":              {left: time.Hour, pass: quarter - time.Minute},
		"a quarter later":         {left: time.Hour, pass: quarter, due: true},
		"found after a quarter":   {left: time.Hour - quarter, due: true},
		"its TTL was extended":    {left: 24 * time.Hour, pass: quarter, due: true}, // that extension may have been lost
		"extended, and just read": {left: 24 * time.Hour, pass: quarter - time.Minute},
	} {
		s, c := newStore(t, newClient(t, newServer(t)), quiet()), &cachedConfig{ttl: time.Hour}
		s.near.extender.scheduleExtension(c, test.left)
		passTime(s, test.pass)
		before := c.extendAt.Load()
		s.near.extender.extendIfDue(c)
		if due := c.extendAt.Load() != before; due != test.due {
			t.Errorf("%s: got an extension: %v; want %v", name, due, test.due)
		}
	}
}

func TestReads_extend_a_config_immediately_if_another_process_gave_it_a_shorter_TTL(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	store, other := newStore(t, newClient(t, server), quiet()), newStore(t, newClient(t, server), quiet())
	save(t, store, Entry{ID: "a", Value: 1})
	if _, err := other.Delete(t.Context(), ID("a")); err != nil {
		t.Fatal(err)
	}
	save(t, other, Entry{ID: "a", Value: 1, TTL: time.Hour})
	server.FastForward(time.Hour / 2)
	if _, err := store.Get(t.Context(), ID("a")); err != nil {
		t.Fatal(err)
	}
	testinfra.Eventually(t, "the TTL is extended", func() bool { return server.TTL(store.space.Config("a")) == time.Hour })
}

func TestReads_succeed_if_the_extension_fails(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	save(t, newStore(t, newClient(t, server), quiet()), Entry{ID: "a", Value: 1})
	server.FastForward(DefaultTTL / 2)
	o := quiet()
	client := newClient(t, server)
	client.AddHook(failCommand("pexpire", net.ErrClosed))
	store := newStore(t, client, o)
	testinfra.Eventually(t, "the extension fails", func() bool {
		if _, err := store.Get(t.Context(), ID("a")); err != nil {
			t.Fatal(err)
		}
		_, failed := extensions(t, o.Registerer)
		return failed > 0
	})
}

func TestStore_can_be_closed_during_reads(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server)
	for range 50 {
		store, err := NewStore(client, quiet())
		must(t, err)
		refs := save(t, store, Entry{ID: "a", Workflow: "wf", Value: 1, TTL: time.Millisecond * 400})
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for {
					if _, err := store.Get(t.Context(), refs[0].Key()); errors.Is(err, ErrClosed) {
						return
					}
					_, _ = store.Get(t.Context(), ID("a"))
					runtime.Gosched()
				}
			})
		}
		for range 2 {
			all.Go(func() { _ = store.Close() })
		}
		all.Wait()
	}
}
