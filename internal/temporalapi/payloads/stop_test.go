package payloads

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestRead_that_waits_for_its_turn_ends_when_a_worker_stops(t *testing.T) {
	t.Parallel()
	master := mini.Start(t)
	ctx, d := testContext(t), newDriver(t, redisstate.Options{URL: "redis://" + master.Addr(), MaxRetries: -1})
	claim := converter.StorageDriverClaim{ClaimData: storeAndReadBack(t, d, payloadOf(10))}
	master.SetError("LOADING Redis is loading the dataset in memory")
	d.waitingReads.TryAcquire(maxConcurrent)
	defer d.WorkerStops()()
	if _, err := d.retrieve(ctx, converter.StorageDriverRetrieveContext{}, claim); !errors.Is(err, redisstate.ErrUnavailable) || ctx.Err() != nil {
		t.Errorf("got %v; want ErrUnavailable before the context is done", err)
	}
}

// connInState returns a connection whose health does not depend on the commands of the driver under test.
func connInState(ctx context.Context, t *testing.T, o redisstate.Options, state redisstate.HealthState) *redisstate.Conn {
	t.Helper()
	conn, _, err := newDriver(t, o).connect(ctx)
	if err != nil {
		t.Fatal(err)
	}
	testinfra.EventuallyContext(ctx, t, "Redis is "+state.String(), func() bool { return conn.Health().Status().State == state })
	return conn
}

func TestRead_of_a_stopping_worker_while_Redis_is_healthy(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rejections int32
		turnAfter  time.Duration
		want       error
	}{
		"completes behind other reads": {turnAfter: minReadWait * 3 / 2},
		"is retried at first":          {rejections: 1},
		"ends if it keeps on failing":  {rejections: 1_000_000, want: redisstate.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			master := mini.Start(t)
			ctx, d := testContext(t), newDriver(t, redisstate.Options{URL: "redis://" + master.Addr(), MaxRetries: -1})
			claim := converter.StorageDriverClaim{ClaimData: storeAndReadBack(t, d, payloadOf(10))}
			var commands atomic.Int32
			master.Server().SetPreHook(func(peer *server.Peer, _ string, args ...string) bool {
				isRejected := len(args) > 0 && strings.Contains(args[0], ":payloads:config:") && commands.Add(1) <= test.rejections
				if isRejected {
					peer.WriteError("CLUSTERDOWN Hash slot not served")
				}
				return isRejected
			})
			conn := connInState(ctx, t, redisstate.Options{URL: "redis://" + mini.Start(t).Addr()}, redisstate.HealthUp)
			d.waitingReads.TryAcquire(maxConcurrent)
			time.AfterFunc(test.turnAfter, func() { d.waitingReads.Release(maxConcurrent) })
			defer d.WorkerStops()()
			if _, err := d.readThroughOutages(ctx, conn, claim); !errors.Is(err, test.want) || ctx.Err() != nil {
				t.Errorf("got %v; want %v before the context is done", err, test.want)
			}
		})
	}
}

// degradedConn returns a connection to a Cluster of its own, in which one of two masters fails.
func degradedConn(ctx context.Context, t *testing.T) *redisstate.Conn {
	t.Helper()
	healthy, failing := mini.Start(t), mini.Start(t)
	failing.SetError("LOADING Redis is loading the dataset in memory")
	slots := []redis.ClusterSlot{
		{Start: 0, End: 99, Nodes: []redis.ClusterNode{{Addr: failing.Addr()}}},
		{Start: 100, End: 16383, Nodes: []redis.ClusterNode{{Addr: healthy.Addr()}}},
	}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil }})
	t.Cleanup(func() { _ = cluster.Close() })
	return connInState(ctx, t, redisstate.Options{Client: cluster}, redisstate.HealthDegraded)
}

func TestRead_of_a_stopping_worker_while_one_master_is_down(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]error{"first failed before the stop": nil, "first failed during the stop": redisstate.ErrUnavailable} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, d := testContext(t), newPartialOutage(t)
			conn, claim := degradedConn(ctx, t), converter.StorageDriverClaim{ClaimData: storeAndReadBack(t, d.Driver, payloadOf(10))}
			d.waitingReads.TryAcquire(maxConcurrent)
			if want != nil {
				d.WorkerStops()
			}
			result := make(chan error, 1)
			go func() {
				_, err := d.readThroughOutages(ctx, conn, claim)
				result <- err
			}()
			if want == nil {
				// Even a weight of 0 is refused while the semaphore has a waiter.
				testinfra.EventuallyContext(ctx, t, "the read waits for its turn", func() bool { return !d.waitingReads.TryAcquire(0) })
				d.WorkerStops()
				time.AfterFunc(minReadWait*3/2, func() { d.waitingReads.Release(maxConcurrent) })
			}
			if err := <-result; !errors.Is(err, want) || ctx.Err() != nil {
				t.Errorf("got %v; want %v before the context is done", err, want)
			}
		})
	}
}
