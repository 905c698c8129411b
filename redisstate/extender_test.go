package redisstate

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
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

// readAndExtend calls read, and then runs the extensions that it has queued. A read that overlaps an extension sees the old
// TTL and queues another one, so their number would otherwise depend on the scheduler.
func readAndExtend(s *Store, read func()) {
	e := s.near.extender
	e.extending.Lock()
	read()
	e.extending.Unlock()
	e.extendDue()
}

func TestReads_warn_of_a_config_in_use_that_Redis_has_lost(t *testing.T) {
	t.Parallel()
	restores := SourceFunc(func(context.Context, Key) (Entry, error) { return Entry{Value: 1}, nil })
	for name, test := range map[string]struct {
		inRedis           []bool // at each extension
		source            Source
		missing, warnings int
	}{
		"one miss":             {inRedis: []bool{true, false}},
		"saved in between":     {inRedis: []bool{false, true, false}},
		"two misses":           {inRedis: []bool{false, false}, missing: 1, warnings: 1},
		"many misses":          {inRedis: []bool{false, false, false, false}, missing: 3, warnings: 1},
		"a Source restores it": {inRedis: []bool{false, false}, source: restores},
	} {
		var log telemetrytest.Log
		server, o := newServer(t), quiet()
		o.Logger, o.Source = slog.New(slog.NewTextHandler(&log, nil)), test.source
		store, other := newStore(t, newClient(t, server), o), newStore(t, newClient(t, server), quiet())
		prompt := Entry{ID: "prompt", Value: 1}
		key := save(t, store, prompt)[0].Key()
		for _, inRedis := range test.inRedis {
			server.FlushAll()
			if inRedis {
				save(t, other, prompt)
			}
			readAndExtend(store, func() {
				passTime(store, DefaultTTL/extensionsPerTTL)
				must(t, errorOf(store.Get(t.Context(), key)))
			})
		}
		missing := testutil.ToFloat64(store.metrics.TTLExtensions.WithLabelValues(telemetry.ExtensionMissing))
		if int(missing) != test.missing || strings.Count(log.String(), "id=prompt") != test.warnings {
			t.Errorf("%s: counted %v, and logged %q; want %d, and %d warnings", name, missing, &log, test.missing, test.warnings)
		}
		if keys := server.Keys(); len(keys) > 0 {
			t.Errorf("%s: got the keys %v; want nothing written back", name, keys)
		}
	}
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
		readOften := func() {
			for range 250 {
				must(t, errorOf(store.Get(t.Context(), refs[0].Key())))
				must(t, errorOf(store.Get(t.Context(), ID(name))))
			}
		}
		readAndExtend(store, readOften)
		readAndExtend(store, readOften)
		if sent, failed := extensions(t, o.Registerer); sent != 1 || failed != 0 {
			t.Errorf("%s: sent %d, failed %d; want 1, 0", name, sent, failed)
		}
		if n := seen.count("pexpire"); n > 3 { // the config, and its index under two conditions
			t.Errorf("%s: 1000 reads made %d writes; want at most 3", name, n)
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
	requests := watchPipelines(client, nil)
	for _, ref := range refs {
		if _, err := store.Get(t.Context(), ref.Key()); err != nil {
			t.Fatal(err)
		}
	}
	testinfra.Eventually(t, "all are extended", func() bool {
		sent, _ := extensions(t, o.Registerer)
		return sent == len(refs)
	})
	if n := requests.Load(); n > 100 {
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

func TestMetadata_is_extended_by_a_read_unless_its_TTL_is_fixed(t *testing.T) {
	t.Parallel()
	for isFixed, want := range map[bool]time.Duration{false: time.Hour, true: 20 * time.Minute} {
		server := newServer(t)
		s := newStore(t, newClient(t, server), Options{FixedTTL: isFixed})
		if err := s.SetMetadata(t.Context(), "m", []byte("value"), time.Hour); err != nil {
			t.Fatal(err)
		}
		server.FastForward(40 * time.Minute)
		_, err := s.Metadata(t.Context(), "m")
		if got := server.TTL(s.space.Metadata("m")); err != nil || got != want {
			t.Errorf("FixedTTL %t: got a TTL of %v, %v; want %v", isFixed, got, err, want)
		}
	}
}

func TestExtend_reaches_the_configs_beyond_the_first_batch(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s := newStore(t, newClient(t, server), Options{})
	var entries []Entry
	var all []Key
	for i := range maxBatch + 1 {
		entries = append(entries, Entry{ID: strconv.Itoa(i), Value: i, TTL: time.Minute})
		all = append(all, ID(strconv.Itoa(i)))
	}
	save(t, s, entries...)
	wantCount(t, len(all))(s.Extend(t.Context(), time.Hour, all...))
	for _, key := range all {
		if got := server.TTL(s.space.Config(key.ID)); got != time.Hour {
			t.Fatalf("config %s: got a TTL of %v; want an hour", key.ID, got)
		}
	}
}

func TestFirstRead_raises_a_short_TTL_to_the_minimum(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	save(t, r.openStore(Options{}), Entry{ID: "a", Value: 1, TTL: time.Hour - time.Second})
	reader := r.openStore(Options{})
	reader.minTTL = time.Hour
	readAndExtend(reader, func() { r.wantConfig(reader, ID("a"), "1") })
	if ttl := r.server.TTL(reader.space.Config("a")); ttl != time.Hour {
		t.Errorf("got a TTL of %v; want 1h", ttl)
	}
}

func TestFixedTTL_keeps_reads_from_extending_a_config(t *testing.T) {
	t.Parallel()
	r := newRawRedis(t)
	save(t, r.openStore(Options{}), Entry{ID: "a", Value: 1, TTL: 2 * time.Hour})
	r.server.FastForward(time.Hour)
	reader := r.openStore(Options{FixedTTL: true})
	readAndExtend(reader, func() { r.wantConfig(reader, ID("a"), "1") })
	if ttl := r.server.TTL(reader.space.Config("a")); ttl != time.Hour {
		t.Errorf("got a TTL of %v; want 1h", ttl)
	}
}
