package redisstate

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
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

func TestCache_warns_once_of_a_field_that_hits_lack(t *testing.T) {
	t.Parallel()
	type user struct {
		Password string `json:"-"`
	}
	type customCodec struct{ stdCodec }
	for codec, want := range map[Codec]int{nil: 1, customCodec{}: 0} {
		var log telemetrytest.Log
		o := quiet()
		o.Logger, o.Codec = slog.New(slog.NewTextHandler(&log, nil)), codec
		var next user
		cache := cacheWithLoad(t, o, func() user { return next })
		for i, password := range []string{"", "hunter2", "hunter2"} {
			next.Password = password
			_, err := cache.Get(t.Context(), fmt.Sprint(i))
			must(t, err)
		}
		if got := log.String(); strings.Count(got, "field=user.Password") != want || strings.Contains(got, "hunter2") {
			t.Errorf("with the codec %T, got the log %q; want %d warnings, without the value", codec, got, want)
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
