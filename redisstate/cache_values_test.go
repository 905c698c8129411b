package redisstate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func cacheWithLoad[T any](t *testing.T, o Options, load func() T) *Cache[T] {
	t.Helper()
	c := CacheOptions[T]{Kind: "row", Load: func(context.Context, string) (T, error) { return load(), nil }}
	cache, err := NewCache(newClient(t, newServer(t)), c, o)
	must(t, err)
	cache.engine.Wait = time.Minute // a busy machine is not an outage
	return cache
}

func TestCache_gives_each_caller_of_a_shared_load_its_own_state(t *testing.T) {
	t.Parallel()
	for name, price := range map[string]float64{"with JSON": 1, "without JSON": math.Inf(1)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			release := make(chan struct{})
			cache := cacheWithLoad(t, quiet(), func() map[string]float64 {
				<-release
				return map[string]float64{"price": price}
			})
			states := make([]map[string]float64, 4)
			var callers sync.WaitGroup
			for i := range states {
				callers.Go(func() { states[i], _ = cache.Get(t.Context(), "a") })
			}
			misses := cache.metrics.CacheMisses.WithLabelValues(telemetry.CacheState)
			testinfra.Eventually(t, "all callers wait", func() bool { return int(testutil.ToFloat64(misses)) == len(states) })
			close(release)
			callers.Wait()
			for i, state := range states {
				if state["price"] != price {
					t.Errorf("caller %d got %v; want the price %v", i, state, price)
				}
				clear(state)
			}
		})
	}
}

func TestCache_loads_a_state_whose_field_JSON_drops_and_warns_once(t *testing.T) {
	t.Parallel()
	type user struct {
		Password string `json:"-"`
	}
	type customCodec struct{ stdCodec }
	for _, codec := range []Codec{nil, customCodec{}} {
		var log telemetrytest.Log
		o := quiet()
		o.Logger, o.Codec = slog.New(slog.NewTextHandler(&log, nil)), codec
		var next user
		cache := cacheWithLoad(t, o, func() user { return next })
		for i, password := range []string{"", "hunter2", "hunter2"} {
			next.Password = password
			for range 2 {
				if got, err := cache.Get(t.Context(), fmt.Sprint(i)); got != next || err != nil {
					t.Errorf("got %+v, %v; want %+v", got, err, next)
				}
			}
		}
		if got := log.String(); strings.Count(got, "field=user.Password") != 1 || strings.Contains(got, "hunter2") {
			t.Errorf("with the codec %T, got the log %q; want one warning, without the value", codec, got)
		}
	}
}

func TestCache_shares_no_load_whose_copy_would_differ(t *testing.T) {
	t.Parallel()
	type money struct{ cents int }
	client := newClientAt(t, unusedAddress(t))
	client.AddHook(redistest.Hook(alwaysStale))
	synctest.Test(t, func(t *testing.T) {
		cache, err := NewCache(client, CacheOptions[money]{Kind: "row", Load: func(context.Context, string) (money, error) {
			<-time.After(time.Millisecond) // lets the others join
			return money{4200}, nil
		}}, quiet())
		must(t, err)
		var reads sync.WaitGroup
		for range 3 {
			reads.Go(func() {
				if got, err := cache.Get(t.Context(), "a"); got.cents != 4200 || err != nil {
					t.Errorf("got %+v, %v; want 4200 cents", got, err)
				}
			})
		}
		reads.Wait()
	})
}

type panicsOnRead int

func (*panicsOnRead) UnmarshalJSON([]byte) error { panic("bug") }

func TestCache_returns_a_state_whose_decoding_panics(t *testing.T) {
	t.Parallel()
	cache := cacheWithLoad(t, quiet(), func() panicsOnRead { return 7 })
	for range 2 {
		if got, err := cache.Get(t.Context(), "a"); got != 7 || err != nil {
			t.Errorf("got %d, %v; want 7", got, err)
		}
	}
}

func TestCache_read_that_is_sent_again_does_not_restore_a_deleted_guard(t *testing.T) {
	t.Parallel()
	server, db := newServer(t), newRows("a")
	direct := db.newCache(t, newClient(t, server))
	overtaken := cacheOf(t, newClient(t, server), CacheOptions[parts]{Load: func(ctx context.Context, id string) (parts, error) {
		defer db.change(t, direct)
		return db.load(ctx, id)
	}}, quiet())

	var sends atomic.Int32
	dialer := &lossyDialer{drop: func(request []byte) bool {
		if !bytes.Contains(request, []byte("zcount")) {
			return false
		}
		n := sends.Add(1)
		if n == 2 { // between the two sends, the old row is stored under the first guard
			db.wantRead(t, overtaken, read{version: 1, loadsSoFar: 1})
		}
		return n == 1
	}}
	_, err := db.newCache(t, dialer.newClient(t, server.Addr())).Get(t.Context(), "a")
	must(t, err)
	db.wantRead(t, direct, read{version: 2, loadsSoFar: 2})
}

// alwaysStale replies in place of Redis, with one guard and no valid state. It does no I/O, so it works with synctest.
func alwaysStale(_ context.Context, cmds []redis.Cmder, _ redis.ProcessPipelineHook) error {
	for _, cmd := range cmds {
		if get, isGet := cmd.(*redis.StringCmd); isGet {
			get.SetVal("guard")
		}
	}
	return nil
}

type writeOnlyCodec struct{ stdCodec }

func (writeOnlyCodec) Unmarshal([]byte, any) error { return errors.ErrUnsupported }

func TestCache_callers_share_a_load_unless_they_cannot_decode_its_state(t *testing.T) {
	t.Parallel()
	const callers, state = 3, 42
	client := newClientAt(t, unusedAddress(t))
	client.AddHook(redistest.Hook(alwaysStale))
	for codec, wantLoads := range map[Codec]int32{stdCodec{}: 1, writeOnlyCodec{}: callers} {
		synctest.Test(t, func(t *testing.T) {
			var loads atomic.Int32
			release, o := make(chan struct{}), quiet()
			o.Codec = codec
			cache, err := NewCache(client, CacheOptions[int]{Kind: "row", Load: func(context.Context, string) (int, error) {
				loads.Add(1)
				<-release
				return state, nil
			}}, o)
			must(t, err)
			var reads sync.WaitGroup
			for range callers {
				reads.Go(func() {
					if got, err := cache.Get(t.Context(), "a"); got != state || err != nil {
						t.Errorf("%T: got %d, %v; want %d", codec, got, err, state)
					}
				})
			}
			synctest.Wait()
			close(release)
			reads.Wait()
			if got := loads.Load(); got != wantLoads {
				t.Errorf("%T: got %d loads; want %d", codec, got, wantLoads)
			}
		})
	}
}

// balance keeps its field private, and has its JSON methods on the pointer.
type balance struct{ cents int }

type balanceJSON struct{ Cents int }

func (b *balance) MarshalJSON() ([]byte, error) { return json.Marshal(balanceJSON{b.cents}) }

func (b *balance) UnmarshalJSON(text []byte) error {
	var decoded balanceJSON
	err := json.Unmarshal(text, &decoded)
	b.cents = decoded.Cents
	return err
}

// encoding/json does not call a pointer's MarshalJSON for a value, so the state is not cached.
func TestCache_warns_if_a_MarshalJSON_on_a_pointer_is_not_called(t *testing.T) {
	t.Parallel()
	type wallet struct{ Balance balance }
	var log strings.Builder
	o := quiet()
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))

	pointers := cacheWithLoad(t, o, func() *wallet { return &wallet{balance{cents: 500}} })
	must(t, errorOf(pointers.Get(t.Context(), "a")))
	if log.Len() > 0 {
		t.Errorf("a cache of pointers logged %q; want nothing", log.String())
	}

	values := cacheWithLoad(t, o, func() wallet { return wallet{balance{cents: 500}} })
	must(t, errorOf(values.Get(t.Context(), "a")))
	if got := log.String(); !strings.Contains(got, "balance.cents") || !strings.Contains(got, "cache a pointer") {
		t.Errorf("a cache of values logged %q; want a warning with the field and the remedy", got)
	}
}
