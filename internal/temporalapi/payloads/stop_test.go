package payloads

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"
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

// healthyConn returns a connection to a server of its own, which stays healthy whatever happens to a driver's commands.
func healthyConn(ctx context.Context, t *testing.T) *redisstate.Conn {
	t.Helper()
	conn, _, err := newDriver(t, redisstate.Options{URL: "redis://" + mini.Start(t).Addr()}).connect(ctx)
	if err != nil {
		t.Fatal(err)
	}
	testinfra.EventuallyContext(ctx, t, "Redis is healthy", func() bool { return conn.Health().Status().State == redisstate.HealthUp })
	return conn
}

func TestRead_of_a_stopping_worker_while_Redis_is_healthy(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rejections int32
		turnAfter  time.Duration
		want       error
	}{
		"completes behind other reads": {turnAfter: stopCheckEvery * 3 / 2},
		"completes if it fails once":   {rejections: 1},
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
			conn := healthyConn(ctx, t)
			d.waitingReads.TryAcquire(maxConcurrent)
			time.AfterFunc(test.turnAfter, func() { d.waitingReads.Release(maxConcurrent) })
			defer d.WorkerStops()()
			if _, err := d.readThroughOutages(ctx, conn, claim); !errors.Is(err, test.want) || ctx.Err() != nil {
				t.Errorf("got %v; want %v before the context is done", err, test.want)
			}
		})
	}
}
