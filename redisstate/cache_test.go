package redisstate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"strings"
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
	for name, o := range formats(t) {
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
			if err := c.Invalidate(t.Context(), "a", "a"); err != nil {
				t.Fatal(err)
			}
			r.wantRead(t, other, read{version: 2, loadsSoFar: 2})
			if err := c.Change(t.Context(), []string{"a"}, func(context.Context) (map[string]parts, error) {
				r.wantRead(t, other, read{version: 2, loadsSoFar: 3}) // loaded, since a change is in progress
				r.wantRead(t, other, read{version: 2, loadsSoFar: 4})
				r.write("a")
				return nil, nil
			}); err != nil {
				t.Fatal(err)
			}
			r.wantRead(t, other, read{version: 3, loadsSoFar: 5})
			r.wantRead(t, c, read{version: 3, loadsSoFar: 5})
			if hits := hitsOf(c); hits != 3 {
				t.Errorf("got %v hits; want 3", hits)
			}
		})
	}
}

// The transaction may have been committed although commit did not return nil.
func TestCache_loads_states_while_a_commit_is_in_doubt(t *testing.T) {
	t.Parallel()
	unknown := errors.New("commit: connection reset")
	for name, change := range map[string]struct {
		commit func() error
		want   error
		doubt  bool
	}{
		"rolled back":        {commit: func() error { return fmt.Errorf("conflict: %w", ErrRolledBack) }, want: ErrRolledBack},
		"the reply was lost": {commit: func() error { return unknown }, want: unknown, doubt: true},
		"panicked":           {commit: func() error { panic("x") }, doubt: true},
		"ended its goroutine": {commit: func() error {
			runtime.Goexit()
			return nil
		}, doubt: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r := newServer(t), newRows("a")
			c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: r.load}, quiet())
			r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				defer func() { _ = recover() }()
				if err := c.engine.Change(t.Context(), []string{"a"}, func(context.Context) error { return change.commit() }); !errors.Is(err, change.want) {
					t.Errorf("got %v; want %v", err, change.want)
				}
			}()
			<-ended
			r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
			if change.doubt {
				r.wantRead(t, c, read{version: 1, loadsSoFar: 3})
				r.write("a")
				r.wantRead(t, c, read{version: 2, loadsSoFar: 4})
				changeRow(t, c, r, nil) // another change does not end the doubt
				r.wantRead(t, c, read{version: 3, loadsSoFar: 5})
				r.wantRead(t, c, read{version: 3, loadsSoFar: 6})
				server.FastForward(DefaultChangeTimeout)
				r.loads = 2
				r.wantRead(t, c, read{version: 3, loadsSoFar: 3})
				r.wantRead(t, c, read{version: 3, loadsSoFar: 3})
			} else {
				r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
			}
		})
	}
}

func TestCache_reads_the_database_and_refuses_changes_while_Redis_is_down(t *testing.T) {
	t.Parallel()
	server, r := newServer(t), newRows("a")
	client := newClient(t, server)
	down := outageOf(client)
	c := cacheOf(t, client, CacheOptions[parts]{Load: r.load}, quiet())
	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
	down.Store(true)
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
	ctx, cancel := context.WithCancel(t.Context())
	called := false
	change := func() error {
		return c.engine.Change(ctx, []string{"a"}, func(context.Context) error {
			called = true
			cancel() // the rest happens nevertheless
			r.write("a")
			return nil
		})
	}
	if err := change(); !errors.Is(err, ErrUnavailable) || called {
		t.Errorf("change: got %v, transaction called: %v; want ErrUnavailable, false", err, called)
	}
	if err := c.Invalidate(t.Context(), "a"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("invalidation: got %v; want ErrUnavailable", err)
	}
	down.Store(false)
	if err := change(); err != nil || !called {
		t.Errorf("change: got %v, transaction called: %v; want nil, true", err, called)
	}
	r.wantRead(t, c, read{version: 2, loadsSoFar: 3})
	r.wantRead(t, c, read{version: 2, loadsSoFar: 3})
	if err := c.engine.Change(t.Context(), []string{"a"}, func(context.Context) error {
		r.write("a")
		down.Store(true)
		return nil
	}); err != nil {
		t.Error(err)
	}
	down.Store(false)
	r.wantRead(t, c, read{version: 3, loadsSoFar: 4}) // the mark of the change still exists
	r.wantRead(t, c, read{version: 3, loadsSoFar: 5})
	server.FastForward(DefaultChangeTimeout)
	r.wantRead(t, c, read{version: 3, loadsSoFar: 6})
	r.wantRead(t, c, read{version: 3, loadsSoFar: 6})
}

// A server that accepts connections and never answers delays one read.
func TestCache_skips_a_silent_Redis(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: silentServer(t), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	asked, r := recordCommands(client), newRows("a")
	c := cacheOf(t, client, CacheOptions[parts]{Load: r.load}, quiet())
	c.engine.Wait = 10 * time.Millisecond
	for loads := range 3 {
		r.wantRead(t, c, read{version: 1, loadsSoFar: loads + 1})
	}
	if len(asked.requests) != 1 {
		t.Errorf("got the requests %v; want one", asked.requests)
	}
}

// The wait for Redis leaves time for the load, and the next read does not wait.
func TestCache_loads_within_a_deadline_while_Redis_is_silent(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: silentServer(t), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	asked := recordCommands(client)
	c := cacheOf(t, client, CacheOptions[parts]{Load: func(ctx context.Context, _ string) (parts, error) {
		return parts{Head: 1}, ctx.Err()
	}}, quiet())
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		if got, err := c.Get(ctx, "a"); err != nil || got.Head != 1 {
			t.Errorf("got %+v, %v; want the state", got, err)
		}
		cancel()
	}
	if len(asked.requests) != 1 {
		t.Errorf("got the requests %v; want one", asked.requests)
	}
}

func TestCache_GetMany_loads_missing_states(t *testing.T) {
	t.Parallel()
	client, r := newClient(t, newServer(t)), newRows("a", "b", "c")
	c, down := cacheOf(t, client, CacheOptions[parts]{Load: r.load}, quiet()), outageOf(client)
	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
	for i, loads := range []int{4, 5, 9} { // loads a, b and c once, and the missing id each time
		down.Store(i == 2) // then all are loaded
		got, err := c.GetMany(t.Context(), "a", "b", "a", "c", "none")
		if err != nil || len(got) != 3 || got["a"].Head != 1 || got["c"].Head != 1 || r.loads != loads {
			t.Errorf("got %v, %v after %d loads; want %d", got, err, r.loads, loads)
		}
	}
	if got, err := c.GetMany(t.Context()); len(got) != 0 || err != nil {
		t.Errorf("no ids: got %v, %v; want nothing", got, err)
	}
}

func TestCache_treats_damaged_states_as_misses(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Keys = ringOf(t, EncryptionKey{ID: "k1", Key: bytes.Repeat([]byte("k"), 32)})
	for name, damage := range map[string]func(s *miniredis.Miniredis, v, g string){
		"a truncated state": func(s *miniredis.Miniredis, v, _ string) {
			raw, _ := s.Get(v)
			_ = s.Set(v, raw[:len(raw)-2])
		},
		"a state of another type": func(s *miniredis.Miniredis, v, _ string) {
			s.Del(v)
			_, _ = s.Push(v, "x")
		},
		"no state":      func(s *miniredis.Miniredis, v, _ string) { s.Del(v) },
		"no guard":      func(s *miniredis.Miniredis, _, g string) { s.Del(g) },
		"another guard": func(s *miniredis.Miniredis, _, g string) { _ = s.Set(g, "other") },
		"a flush":       func(s *miniredis.Miniredis, _, _ string) { s.FlushAll() },
		"expired keys":  func(s *miniredis.Miniredis, _, _ string) { s.FastForward(DefaultCacheTTL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r := newServer(t), newRows("a")
			c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: r.load}, o)
			r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
			r.write("a")
			damage(server, c.space.State("workflow", "a"), c.space.StateGuard("workflow", "a"))
			r.wantRead(t, c, read{version: 2, loadsSoFar: 2})
		})
	}
}

// Earlier releases keep such a state in a hash, under the same guard.
func TestNewAggregateCache_keeps_large_states_beside_those_of_earlier_releases(t *testing.T) {
	t.Parallel()
	o, server, loads := quiet(), newServer(t), 0
	o.MaxConfigBytes = 1000
	large := Aggregate[string, string]{Head: "h", Parts: map[string]string{"a": strings.Repeat("a", 900), "b": strings.Repeat("b", 900)}}
	c, err := NewAggregateCache(newClient(t, server),
		CacheOptions[Aggregate[string, string]]{Kind: "k", Load: func(context.Context, string) (Aggregate[string, string], error) {
			loads++
			return large, nil
		}}, o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	server.HSet(c.space.State("k", "a"), "head", "old")
	for range 2 {
		if got, err := c.Get(t.Context(), "a"); err != nil || !reflect.DeepEqual(got, large) {
			t.Errorf("got %v, %v; want the state", got, err)
		}
	}
	if old := server.HGet(c.space.State("k", "a"), "head"); loads != 1 || old != "old" {
		t.Errorf("got %d loads and %q in the hash; want 1, old", loads, old)
	}
}

// hidden has a field that only topCodec encodes.
type hidden struct{ n int }

// topCodec treats a type in its own way, but not inside of other values, as the default Codec does with
// protobuf messages.
type topCodec struct{}

func (topCodec) Marshal(v any) ([]byte, error) {
	if h, ok := v.(hidden); ok {
		v = h.n
	}
	return json.Marshal(v)
}

func (topCodec) Unmarshal(data []byte, v any) error {
	if h, ok := v.(*hidden); ok {
		v = &h.n
	}
	return json.Unmarshal(data, v)
}

func TestNewAggregateCache_gives_the_Codec_each_part(t *testing.T) {
	t.Parallel()
	o, loads := quiet(), 0
	o.Codec = topCodec{}
	want := Aggregate[hidden, hidden]{hidden{1}, map[string]hidden{"a": {2}}}
	c, err := NewAggregateCache(newClient(t, newServer(t)),
		CacheOptions[Aggregate[hidden, hidden]]{Kind: "k", Load: func(context.Context, string) (Aggregate[hidden, hidden], error) {
			loads++
			return want, nil
		}}, o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	for range 2 {
		if got, err := c.Get(t.Context(), "a"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, %v; want the state", got, err)
		}
	}
	if loads != 1 {
		t.Errorf("got %d loads; want 1", loads)
	}
}

type transaction struct{}

// Callers may share a load, so it must not see the transaction of the first one. It ends when no
// caller waits any more, or with Close.
func TestCache_gives_Load_a_context_of_its_own(t *testing.T) {
	t.Parallel()
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
	member, _ := baggage.NewMember("tenant", "x")
	carried, _ := baggage.New(member)
	for how, want := range map[string]error{"canceled": context.Canceled, "timed out": context.DeadlineExceeded, "closed": ErrClosed} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			loading := make(chan struct{})
			c := cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: func(ctx context.Context, _ string) (parts, error) {
				if ctx.Value(transaction{}) != nil || !trace.SpanContextFromContext(ctx).Equal(span) || baggage.FromContext(ctx).Member("tenant").Value() != "x" {
					t.Error("got the transaction of the caller in Load, or not its trace and baggage")
				}
				close(loading)
				<-ctx.Done()
				return parts{}, ctx.Err()
			}}, quiet())
			ctx := context.WithValue(baggage.ContextWithBaggage(trace.ContextWithSpanContext(t.Context(), span), carried), transaction{}, "tx")
			ctx, cancel := context.WithCancel(ctx)
			if how == "timed out" {
				ctx, cancel = context.WithTimeout(ctx, time.Second)
			}
			defer cancel()
			go func() {
				<-loading
				switch how {
				case "canceled":
					cancel()
				case "closed":
					_ = c.Close()
				}
			}()
			if _, err := c.Get(ctx, "a"); !errors.Is(err, want) {
				t.Errorf("got %v; want %v", err, want)
			}
		})
	}
}

func TestCache_loads_a_state_that_is_too_large_each_time(t *testing.T) {
	t.Parallel()
	o, r := quiet(), newRows("a")
	var log bytes.Buffer
	o.MaxConfigBytes, o.Logger = 3, slog.New(slog.NewTextHandler(&log, nil))
	c := cacheOf(t, newClient(t, newServer(t)), CacheOptions[parts]{Load: r.load}, o)
	for loads := range 3 {
		r.wantRead(t, c, read{version: 1, loadsSoFar: loads + 1})
	}
	if n := testutil.ToFloat64(c.metrics.StateCache.WithLabelValues(telemetry.StateUnfit)); n != 3 ||
		strings.Count(log.String(), "cannot be cached") != 1 {
		t.Errorf("got %v unfit states and the log %s; want 3, logged once", n, &log)
	}
}

func TestCache_returns_an_error_for_a_Load_that_panics(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]string{"with Redis": "", "without": string(errLoading)} {
		server := newServer(t)
		server.SetError(fault)
		c := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: func(_ context.Context, id string) (parts, error) {
			if id == "panics" {
				panic("x")
			}
			return parts{Head: 1}, nil
		}}, quiet())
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
	changeRow(t, v1, r, nil)
	r.wantRead(t, v2, read{version: 2, loadsSoFar: 3})
	r.wantRead(t, v1, read{version: 2, loadsSoFar: 4})
}

// Two caches take part in one transaction. Redis accepts the outer change and refuses the inner
// one, so nothing is committed. Then both can be committed again.
func TestChanges_can_be_committed_again_after_Redis_refused_one(t *testing.T) {
	t.Parallel()
	client, other := newClient(t, newServer(t)), newClient(t, newServer(t))
	down, r := outageOf(other), newRows("a")
	c := cacheOf(t, client, CacheOptions[parts]{Load: r.load}, quiet())
	ch, inner := c.Changes(), cacheOf(t, other, CacheOptions[parts]{Load: r.load}, quiet()).Changes()
	ch.Put("a", parts{})
	inner.Put("a", parts{})
	commits := 0
	commit := func() error {
		return ch.Commit(t.Context(), func(ctx context.Context) error {
			return inner.Commit(ctx, func(context.Context) error {
				commits++
				r.write("a")
				return nil
			})
		})
	}
	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
	down.Store(true)
	if err := commit(); !errors.Is(err, ErrUnavailable) || commits != 0 {
		t.Errorf("got %v after %d commits; want ErrUnavailable after 0", err, commits)
	}
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
	r.wantRead(t, c, read{version: 1, loadsSoFar: 2})
	down.Store(false)
	if err := commit(); err != nil || commits != 1 {
		t.Errorf("got %v after %d commits; want nil after 1", err, commits)
	}
	r.wantRead(t, c, read{version: 2, loadsSoFar: 3})
	if err := commit(); err != nil || commits != 2 {
		t.Errorf("got %v after %d commits; want nil after 2", err, commits)
	}
	r.wantRead(t, c, read{version: 2, loadsSoFar: 3}) // the record was empty
	_ = c.Close()
	ch.Invalidate("a")
	if err := commit(); !errors.Is(err, ErrClosed) || commits != 2 {
		t.Errorf("after Close: got %v after %d commits; want ErrClosed after 2", err, commits)
	}
}

func TestNewCache_refuses_invalid_options_and_clients(t *testing.T) {
	t.Parallel()
	client, load := newClient(t, newServer(t)), newRows().load
	for want, o := range map[string]CacheOptions[parts]{
		"Kind":          {Kind: "Work flow", Load: load},
		"Load":          {Kind: "w"},
		"Version":       {Kind: "w", Load: load, Version: "v 2"},
		"TTL":           {Kind: "w", Load: load, TTL: time.Millisecond},
		"ChangeTimeout": {Kind: "w", Load: load, ChangeTimeout: -1},
	} {
		if _, err := NewCache(client, o, quiet()); !errors.Is(err, ErrInvalidOptions) || !strings.Contains(err.Error(), "CacheOptions."+want) {
			t.Errorf("%s: got %v; want ErrInvalidOptions", want, err)
		}
	}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{RouteByLatency: true})
	t.Cleanup(func() { _ = cluster.Close() })
	if _, err := NewCache(cluster, CacheOptions[parts]{Kind: "w", Load: load}, quiet()); !errors.Is(err, ErrInvalidOptions) ||
		!strings.Contains(err.Error(), "replicas") {
		t.Errorf("got %v; want ErrInvalidOptions for a client that reads from replicas", err)
	}
	c := cacheOf(t, client, CacheOptions[parts]{Load: load}, quiet())
	if _, err := c.Get(t.Context(), ""); !errors.Is(err, ErrInvalidKey) {
		t.Errorf("empty id: got %v; want ErrInvalidKey", err)
	}
}
