package redisstate

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

func TestCache_loads_a_state_once_until_it_changes(t *testing.T) {
	t.Parallel()
	for name, o := range storedFormats(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, r := newClient(t, newServer(t)), newRows("a")
			o.Registerer = prometheus.NewRegistry()
			c := cacheOf(t, client, CacheOptions[parts]{Load: r.load}, o)
			other := cacheOf(t, client, CacheOptions[parts]{Load: r.load}, o)
			r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
			r.wantRead(t, other, read{version: 1, loadsSoFar: 1})
			r.write("a")
			r.wantRead(t, other, read{version: 1, loadsSoFar: 1}) // the cache does not know of the write

			must(t, c.Invalidate(t.Context(), "a", "a"))
			r.wantRead(t, other, read{version: 2, loadsSoFar: 2})

			err := changeWith(t.Context(), c, func() error {
				r.wantRead(t, other, read{version: 2, loadsSoFar: 3}) // loaded, since a change is in progress
				r.wantRead(t, other, read{version: 2, loadsSoFar: 4})
				r.write("a")
				return nil
			})
			must(t, err)
			r.wantRead(t, other, read{version: 3, loadsSoFar: 5})
			r.wantRead(t, c, read{version: 3, loadsSoFar: 5})
			if hits := hitsOf(c); hits != 3 {
				t.Errorf("got %v hits; want 3", hits)
			}
		})
	}
}

func TestCache_GetMany_loads_missing_states(t *testing.T) {
	t.Parallel()
	client, r := newClient(t, newServer(t)), newRows("a", "b", "c")
	c := r.newCache(t, client)
	down := outageOf(client)
	wantLoads := func(when string, want int) {
		t.Helper()
		before := r.loads
		got, err := c.GetMany(t.Context(), "a", "b", "a", "c", "none")
		if err != nil || len(got) != 3 || got["a"].Head != 1 || got["c"].Head != 1 {
			t.Errorf("%s: got %v, %v; want a, b and c", when, got, err)
		}
		if loads := r.loads - before; loads != want {
			t.Errorf("%s: got %d loads; want %d", when, loads, want)
		}
	}

	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
	wantLoads("with a cached", 3)
	wantLoads("with all cached but the id without a row", 1)
	down.Store(true)
	wantLoads("while Redis is down", 4)

	if got, err := c.GetMany(t.Context()); len(got) != 0 || err != nil {
		t.Errorf("no ids: got %v, %v; want nothing", got, err)
	}
}

func TestCache_treats_damaged_states_as_misses(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Keys = ringWithIDs(t, "k1")
	const state, guard = "temporal-redis:state:workflow:{a}", "temporal-redis:guard:workflow:{a}"
	for name, damage := range map[string]func(*miniredis.Miniredis){
		"a truncated state": func(s *miniredis.Miniredis) {
			raw, _ := s.Get(state)
			_ = s.Set(state, raw[:len(raw)-2])
		},
		"a state of another type": func(s *miniredis.Miniredis) {
			s.Del(state)
			_, _ = s.Push(state, "x")
		},
		"no state":      func(s *miniredis.Miniredis) { s.Del(state) },
		"no guard":      func(s *miniredis.Miniredis) { s.Del(guard) },
		"another guard": func(s *miniredis.Miniredis) { _ = s.Set(guard, "other") },
		"a flush":       func(s *miniredis.Miniredis) { s.FlushAll() },
		"expired keys":  func(s *miniredis.Miniredis) { s.FastForward(DefaultCacheTTL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r := newServer(t), newRows("a")
			c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: r.load}, o)
			r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
			r.write("a")
			damage(server)
			r.wantRead(t, c, read{version: 2, loadsSoFar: 2})
		})
	}
}

// Callers may share a load, so it must not see the transaction of the first one.
func TestCache_gives_Load_only_the_span_of_its_caller(t *testing.T) {
	t.Parallel()
	type transactionKey struct{}
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
	tenant, err := baggage.Parse("tenant=x")
	must(t, err)
	ctx := trace.ContextWithSpanContext(t.Context(), span)
	ctx = baggage.ContextWithBaggage(ctx, tenant)
	ctx = context.WithValue(ctx, transactionKey{}, "tx")

	contexts := make(chan context.Context, 1)
	load := func(ctx context.Context, _ string) (parts, error) {
		contexts <- ctx
		return parts{}, nil
	}
	c := cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: load}, quiet())
	must(t, errorOf(c.Get(ctx, "a")))

	ofLoad := <-contexts
	if got := ofLoad.Value(transactionKey{}); got != nil {
		t.Errorf("got the transaction %v; want none", got)
	}
	if got := trace.SpanContextFromContext(ofLoad); !got.Equal(span) {
		t.Errorf("got the span %v; want %v", got, span)
	}
	if got := baggage.FromContext(ofLoad); got.Len() > 0 {
		t.Errorf("got the baggage %v; want none", got)
	}
}

// If a Load does not end, the check for leaked goroutines in TestMain fails.
func TestCache_cancels_a_Load_when_no_caller_waits_or_at_Close(t *testing.T) {
	t.Parallel()
	// hanging returns a cache whose Load calls begun, and then waits for its context to be done.
	hanging := func(t *testing.T, begun func()) *Cache[parts] {
		load := func(ctx context.Context, _ string) (parts, error) {
			begun()
			<-ctx.Done()
			return parts{}, ctx.Err()
		}
		return cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: load}, quiet())
	}
	t.Run("canceled", func(t *testing.T) {
		t.Parallel()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := hanging(t, cancel)
		wantError(t, "get", errorOf(c.Get(ctx, "a")), context.Canceled)
	})
	t.Run("timed out", func(t *testing.T) {
		t.Parallel()
		c := hanging(t, func() {})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, "get", errorOf(c.Get(ctx, "a")), context.DeadlineExceeded)
	})
	t.Run("closed", func(t *testing.T) {
		t.Parallel()
		var c *Cache[parts]
		c = hanging(t, func() { _ = c.Close() })
		wantError(t, "get", errorOf(c.Get(t.Context(), "a")), ErrClosed)
	})
}

func TestCache_loads_a_state_that_is_too_large_each_time(t *testing.T) {
	t.Parallel()
	o, r := quiet(), newRows("a")
	var log bytes.Buffer
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	o.MaxConfigBytes = 3
	c := cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: r.load}, o)
	for loads := range 3 {
		r.wantRead(t, c, read{version: 1, loadsSoFar: loads + 1})
	}
	if n := testutil.ToFloat64(c.metrics.StateCache.WithLabelValues(telemetry.StateUnfit)); n != 3 {
		t.Errorf("got %v unfit states; want 3", n)
	}
	if strings.Count(log.String(), "cannot be cached") != 1 {
		t.Errorf("got the log %s; want one warning", &log)
	}
}

func TestCache_returns_an_error_for_a_Load_that_panics(t *testing.T) {
	t.Parallel()
	load := func(_ context.Context, id string) (parts, error) {
		if id == "panics" {
			panic("x")
		}
		return parts{Head: 1}, nil
	}
	for name, errorReply := range map[string]string{"with Redis": "", "without": string(errLoading)} {
		server := newServer(t)
		server.SetError(errorReply)
		c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: load}, quiet())
		if got, err := c.GetMany(t.Context(), "a", "panics", "b"); len(got) != 2 || err == nil {
			t.Errorf("%s: got %v, %v; want a and b, and an error", name, got, err)
		}
	}
}

func TestCache_versions_share_invalidations_but_no_states(t *testing.T) {
	t.Parallel()
	client, r := newClient(t, newServer(t)), newRows("a")
	v1 := cacheOf(t, client, CacheOptions[parts]{Load: r.load, Version: "1"}, quiet())
	v2 := cacheOf(t, client, CacheOptions[parts]{Load: r.load, Version: "2"}, quiet())
	r.wantRead(t, v1, read{version: 1, loadsSoFar: 1})
	r.wantRead(t, v2, read{version: 1, loadsSoFar: 2})
	r.wantRead(t, v2, read{version: 1, loadsSoFar: 2})
	r.change(t, v1)
	r.wantRead(t, v2, read{version: 2, loadsSoFar: 3})
	r.wantRead(t, v1, read{version: 2, loadsSoFar: 4})
}

func TestNewCache_rejects_invalid_options_and_clients(t *testing.T) {
	t.Parallel()
	client, load := newClient(t, newServer(t)), newRows().load
	for want, o := range map[string]CacheOptions[parts]{
		"Kind":          {Kind: "Work flow", Load: load},
		"Load":          {Kind: "w"},
		"Version":       {Kind: "w", Load: load, Version: "v 2"},
		"TTL":           {Kind: "w", Load: load, TTL: time.Millisecond},
		"ChangeTimeout": {Kind: "w", Load: load, ChangeTimeout: -1},
	} {
		wantError(t, want, errorOf(NewCache(client, o, quiet())), ErrInvalidOptions, "CacheOptions."+want)
	}

	cluster := redis.NewClusterClient(&redis.ClusterOptions{RouteByLatency: true})
	t.Cleanup(func() { _ = cluster.Close() })
	_, err := NewCache(cluster, CacheOptions[parts]{Kind: "w", Load: load}, quiet())
	wantError(t, "a client that reads from replicas", err, ErrInvalidOptions, "replicas")

	c := cacheOf(t, client, CacheOptions[parts]{Load: load}, quiet())
	if _, err := c.Get(t.Context(), ""); !errors.Is(err, ErrInvalidKey) {
		t.Errorf("empty id: got %v; want ErrInvalidKey", err)
	}
}

// GetMany loads eight states at a time. It must not start all the others when its caller gives up.
func TestCache_GetMany_starts_no_loads_after_a_cancellation(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var loads atomic.Int64
	load := func(ctx context.Context, _ string) (parts, error) {
		if loads.Add(1) == 8 {
			cancel()
		}
		<-ctx.Done()
		return parts{}, ctx.Err()
	}
	c := cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: load}, quiet())
	var ids []string
	for i := range 500 {
		ids = append(ids, strconv.Itoa(i))
	}

	if _, err := c.GetMany(ctx, ids...); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v; want context.Canceled", err)
	}
	if n := loads.Load(); n != 8 {
		t.Errorf("%d loads started; want 8", n)
	}
}
