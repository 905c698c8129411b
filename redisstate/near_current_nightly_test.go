//go:build integration && nightly

package redisstate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// These are the constants of package nearcache. Without a ping for freshFor, reads go to Redis.
const (
	pingEvery = time.Second
	freshFor  = 3 * time.Second
)

// nearHistory checks what processes with Options.NearCacheByKey read while another process writes.
type nearHistory struct {
	ids    []string
	writer *Store
	mu     sync.Mutex
	acked  map[string][]time.Time // when Redis acknowledged each version of an id, from 1
	oldest atomic.Int64           // the longest time between the replacement of a version and a read of it
}

// before returns which version of an id Redis had acknowledged at a time.
func (h *nearHistory) before(id string, at time.Time) (version int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.acked[id] {
		if t.After(at) {
			break
		}
		version++
	}
	return version
}

// write writes the next version of an id. It retries until Redis acknowledges it, which happens
// soon after a fault.
func (h *nearHistory) write(ctx context.Context, id string) error {
	h.mu.Lock()
	next := len(h.acked[id]) + 1
	h.mu.Unlock()
	for began := time.Now(); ; {
		_, err := h.writer.Set(ctx, Entry{ID: id, Value: next})
		if err == nil {
			h.mu.Lock()
			h.acked[id] = append(h.acked[id], time.Now())
			h.mu.Unlock()
			if took := time.Since(began); took > 20*time.Second {
				return fmt.Errorf("got an acknowledgement only after %v", took)
			}
			return nil
		}
		if ctx.Err() != nil {
			return err
		}
	}
}

// read reads an id and checks the version. It must not have been replaced more than freshFor ago,
// and must not be older than one that was read before. Errors of Redis are ignored.
func (h *nearHistory) read(ctx context.Context, s *Store, id string, seen map[string]int) error {
	began := time.Now()
	least := h.before(id, began.Add(-freshFor))
	c, err := s.Get(ctx, ID(id))
	if err != nil {
		return nil //nolint:nilerr // faults cause errors
	}
	got, err := Decode[int](c)
	if err != nil {
		return err
	}
	if *got < least || *got < seen[id] {
		return fmt.Errorf("%s: got version %d; want at least %d, acknowledged %v before, and %d, read before",
			id, *got, least, freshFor, seen[id])
	}
	seen[id] = *got
	h.mu.Lock()
	if len(h.acked[id]) > *got {
		h.oldest.Store(max(h.oldest.Load(), int64(began.Sub(h.acked[id][*got]))))
	}
	h.mu.Unlock()
	return nil
}

// run writes for a while, with a fault in the middle. The fault must not lose acknowledged writes.
func (h *nearHistory) run(t *testing.T, readers []*Store, fault func()) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, id := range h.ids {
		if err := h.write(ctx, id); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range readers {
		awaitInvalidations(t, s)
	}
	var reading sync.WaitGroup
	var done atomic.Bool
	var reads atomic.Int64
	for _, s := range readers {
		for range 2 {
			reading.Go(func() {
				seen := map[string]int{}
				tick := time.NewTicker(4 * time.Millisecond) // leaves time for other tests
				defer tick.Stop()
				for i := 0; !done.Load(); i++ {
					<-tick.C
					if err := h.read(ctx, s, h.ids[i%len(h.ids)], seen); err != nil {
						t.Error(err)
						return
					}
					reads.Add(1)
				}
			})
		}
	}
	writes := func(d time.Duration) {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for end := time.Now().Add(d); time.Now().Before(end); <-tick.C {
			if err := h.write(ctx, h.ids[rand.IntN(len(h.ids))]); err != nil {
				t.Error(err)
			}
		}
	}
	writes(pingEvery)
	if fault != nil {
		fault()
	}
	writes(freshFor + pingEvery)
	for _, s := range readers {
		awaitInvalidations(t, s)
	}
	writes(pingEvery)
	done.Store(true)
	reading.Wait()
	var near, invalidations float64
	for _, s := range readers {
		near += testutil.ToFloat64(s.metrics.CacheHits.WithLabelValues(telemetry.CacheNear))
		invalidations += testutil.ToFloat64(s.metrics.NearCache.WithLabelValues(telemetry.NearChanged))
	}
	if near == 0 || invalidations == 0 {
		t.Errorf("got %v of %d reads from memory, and %v invalidations; want some", near, reads.Load(), invalidations)
	}
	t.Logf("%d reads, %.0f of them from memory, %.0f invalidations; the oldest version read had been replaced %v before",
		reads.Load(), near, invalidations, time.Duration(h.oldest.Load()))
}

// storeAt returns a store with its own connection.
func storeAt(t *testing.T, o Options) *Store {
	t.Helper()
	o.Registerer, o.Logger = quiet().Registerer, quiet().Logger
	conn := connect(t, o)
	return newStore(t, conn.Client(), o)
}

// nearHistoryAt returns a history that writes at url, and two readers at readersURL.
func nearHistoryAt(t *testing.T, url, readersURL string) (*nearHistory, []*Store) {
	t.Helper()
	h := &nearHistory{ids: []string{"a", "b", "c"}, acked: map[string][]time.Time{}, writer: storeAt(t, Options{URL: url})}
	var readers []*Store
	for range 2 {
		readers = append(readers, storeAt(t, Options{URL: readersURL, NearCacheByKey: true, ReadTimeout: time.Second}))
	}
	return h, readers
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func TestNearCacheByKey_returns_no_version_older_than_promised(t *testing.T) {
	t.Parallel()
	t.Run("no fault", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t)
		h, readers := nearHistoryAt(t, server.URL(), server.URL())
		h.run(t, readers, nil)
		flushes := testutil.ToFloat64(readers[0].metrics.NearCache.WithLabelValues(telemetry.NearFlushed))
		if flushes > 3 { // the first ping and two subscriptions
			t.Errorf("got %v flushes; want at most 3", flushes)
		}
	})
	t.Run("connections killed", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t)
		h, readers := nearHistoryAt(t, server.URL(), server.URL())
		control := server.ControlClient(t)
		h.run(t, readers, func() { must(t, control.Do(t.Context(), "client", "kill", "type", "pubsub").Err()) })
	})
	t.Run("silent connections", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t)
		proxy := faultproxy.Start(t, server.Addr())
		h, readers := nearHistoryAt(t, server.URL(), "redis://"+proxy.Addr())
		h.run(t, readers, func() { proxy.BlackHolePresent(faultproxy.ToClient) })
	})
	t.Run("server paused", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t)
		h, readers := nearHistoryAt(t, server.URL(), server.URL())
		h.run(t, readers, func() {
			must(t, server.Pause())
			<-time.After(freshFor / 2)
			must(t, server.Resume())
		})
	})
	t.Run("server restarted", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t, redistest.WithPersistence())
		h, readers := nearHistoryAt(t, server.URL(), server.URL())
		h.run(t, readers, func() {
			server.Kill()
			must(t, server.Restart(t.Context()))
		})
	})
	t.Run("Sentinel fail-overs", func(t *testing.T) {
		t.Parallel()
		watched := redistest.StartSentinel(t)
		h, readers := nearHistoryAt(t, watched.URL(), watched.URL())
		h.run(t, readers, func() {
			must(t, watched.Settle(t.Context()))
			_, err := watched.Failover(t.Context())
			must(t, err)
			must(t, h.write(t.Context(), "a"))
			must(t, watched.Settle(t.Context()))
			_, _, err = watched.KillPrimary(t.Context())
			must(t, err)
		})
	})
	t.Run("Cluster fail-over", func(t *testing.T) {
		t.Parallel()
		shards := redistest.StartCluster(t)
		h, readers := nearHistoryAt(t, shards.URL(), shards.URL())
		h.run(t, readers, func() {
			must(t, shards.Settle(t.Context()))
			slot, err := shards.Slot(t.Context(), h.writer.space.Config("a"))
			must(t, err)
			_, _, err = shards.KillMaster(t.Context(), slot)
			must(t, err)
		})
	})
}

// A change and its invalidation go to the same node, even if the slot has moved and the client does
// not know it yet. Otherwise the invalidation could arrive before the change. Readers would then
// cache the old version for half a minute.
func TestNearCacheByKey_notices_changes_while_a_slot_moves(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	shards := redistest.StartCluster(t)
	writer, reader := storeAt(t, Options{URL: shards.URL()}), storeAt(t, Options{URL: shards.URL(), NearCacheByKey: true})
	must(t, shards.Settle(ctx))
	awaitInvalidations(t, reader)
	var reading sync.WaitGroup
	var done atomic.Bool
	for range 4 { // they read again right after an invalidation
		reading.Go(func() {
			tick := time.NewTicker(time.Millisecond) // leaves time for other tests
			defer tick.Stop()
			for !done.Load() {
				_, _ = reader.Get(ctx, ID("a"))
				<-tick.C
			}
		})
	}
	defer reading.Wait()
	defer done.Store(true)
	// soon waits for a shorter time than an outdated entry would stay cached.
	soon := func(when, what string, done func() bool) {
		t.Helper()
		began := time.Now()
		until(t, what+" "+when, done)
		if took := time.Since(began); took > freshFor+pingEvery {
			t.Fatalf("%s: took %v until %s; want at most %v", when, took, what, freshFor+pingEvery)
		}
	}
	version := 0
	reads := func() bool {
		c, err := reader.Get(ctx, ID("a"))
		got := valueOf(t, c, err)
		return err == nil && got == version
	}
	write := func(when string) {
		t.Helper()
		version++
		if _, err := writer.Set(ctx, Entry{ID: "a", Value: version}); err != nil {
			t.Fatalf("%s: got %v", when, err)
		}
		soon(when, "the new version is read", reads)
	}
	rounds := func(when string) {
		t.Helper()
		for range 10 {
			write(when)
			write(when)
			if n, err := writer.Delete(ctx, ID("a")); n != 1 || err != nil {
				t.Fatalf("%s: deleted %d, %v; want 1", when, n, err)
			}
			soon(when, "the deletion is noticed", func() bool {
				_, err := reader.Get(ctx, ID("a"))
				return errors.Is(err, ErrNotFound)
			})
		}
		write(when)
	}
	rounds("before")
	slot, err := shards.Slot(ctx, writer.space.Config("a"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := shards.BeginMigration(ctx, slot)
	if err != nil {
		t.Fatal(err)
	}
	rounds("while the slot is open")
	if _, err := m.Move(ctx, 100); err != nil {
		t.Fatal(err)
	}
	rounds("after its keys moved")
	if err := m.Finish(ctx); err != nil {
		t.Fatal(err)
	}
	rounds("after the slot moved")
}
