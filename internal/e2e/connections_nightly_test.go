//go:build integration && nightly

package e2e

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// A load balancer ends all open TLS connections while an activity holds a lock and the only permit of its task queue.
// The test is not parallel: under the race detector, the handshakes that fill the pools take seconds of processor time.
func TestDroppingAllRedisConnectionsCausesNoOutageAndLosesNoLock(t *testing.T) {
	const lockTTL = 6 * time.Second
	for name, kill := range map[string]func(*faultproxy.Proxy){
		"closed": (*faultproxy.Proxy).Reset,
		"silent": func(p *faultproxy.Proxy) { p.BlackHolePresent(faultproxy.Both) },
	} {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t)
			server := redistest.Start(t, redistest.WithTLS())
			balancer := faultproxy.Start(t, server.Addr())
			var log telemetrytest.Log
			queue := newID()
			s := newSetup(t, "rediss://"+balancer.Addr(), func(o *worker.Options) {
				o.Redis.TLS = redisstate.TLSOptions{Config: server.Options().TLSConfig}
				o.LockTTL, o.QueueLimits = lockTTL, map[string]worker.Limit{queue: {Concurrency: 1}}
				o.Logger = slog.New(slog.NewTextHandler(&log, nil))
			})
			s.queue = queue
			var burst sync.WaitGroup // fills the pools
			for range 100 {
				burst.Go(func() {
					s.saveAnyConfig(ctx, t)
					_ = s.hold(ctx, t, newID()).Release(ctx)
				})
			}
			burst.Wait()

			outlastALease := sync.OnceFunc(func() {
				kill(balancer)
				<-time.After(lockTTL)
			})
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				outlastALease()
				return context.Cause(ctx)
			})
			run := s.start(ctx, t, callActivities, calls{N: 2, Lock: "account", Options: attempts(1)})
			collect := s.watch(ctx, t, run.GetID())
			must(t, run.Get(ctx, nil))

			if events := collect(); events[len(events)-1].Status != notifier.StatusSuccess {
				t.Errorf("got the events %v; want a success at their end", events)
			}
			if lines := logLines(&log, "(Redis is unavailable|lease lost)"); len(lines) > 0 {
				t.Errorf("got the log %q; want no outage and no lost lease", lines)
			}
		})
	}
}
