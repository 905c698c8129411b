//go:build integration

package locking

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestLease_takes_one_round_trip_each_way(t *testing.T) {
	t.Parallel()
	client := redistest.Shared(t).Client(t)
	var trips atomic.Int64 // INFO included
	client.AddHook(commandHook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		trips.Add(1)
		return send(ctx, cmds)
	}))
	m := openOn(t, Options{Namespace: t.Name()}, client)
	for range 2 { // pipelines and INFO have connections of their own
		release(t, acquire(t, m, "first, which connects"))
	}
	for _, resource := range []string{"new", "another", "new"} {
		trips.Store(0)
		lease := acquire(t, m, resource)
		acquired := trips.Swap(0)
		release(t, lease)
		if released := trips.Load(); acquired != 1 || released != 1 {
			t.Errorf("%q: got %d round trips to acquire, %d to release; want 1, 1", resource, acquired, released)
		}
	}
}

// After a start of all masters nobody holds a lock, so alerts on contention must not fire.
func TestQuarantine_does_not_count_as_contention(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 3).open(t, Options{})
	callbacks := 0
	for _, wait := range []time.Duration{0, time.Millisecond} {
		_, err := m.Acquire(t.Context(), "r", WithWait(wait), WithWaitCallback(func(Waiting) { callbacks++ }))
		wantQuarantine(t, err)
	}
	if callbacks == 0 {
		t.Error("got no callback during the wait for the end of the quarantine")
	}
	outcomes := m.telemetry.Metrics.LockAcquire
	contended := testutil.ToFloat64(outcomes.WithLabelValues(telemetry.LockContended))
	unavailable := testutil.ToFloat64(outcomes.WithLabelValues(telemetry.LockUnavailable))
	if m.contentions() != 0 || contended != 0 || unavailable != 2 {
		t.Errorf("counted contention %d times, %v outcomes as contended and %v as unavailable; want 0, 0, 2",
			m.contentions(), contended, unavailable)
	}
}

// lockRules are the ACL rules for lock masters in docs/acl.md.
var lockRules = []string{
	"on", ">pw", "resetkeys", "~temporal-redis:*", "resetchannels", "-@all", "+ping", "+info", "+time", "+evalsha", "+eval", "+set", "+get",
	"+getrange", "+del", "+pexpire", "+expire", "+copy", "+zrem", "+zadd", "+zincrby", "+bzpopmin", "+client|setname",
}

func TestLock_needs_no_more_permissions_than_the_docs_say(t *testing.T) {
	t.Parallel()
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, masters, redistest.WithUser("locks", lockRules...))
			open := func() *Manager {
				var clients []redis.UniversalClient
				for _, server := range s {
					clients = append(clients, clientAs(t, server, "locks", "pw"))
				}
				opts := shortLeases
				opts.Quarantine = opts.TTL
				return openOn(t, opts, clients...)
			}
			first := acquire(t, open(), "r") // when the quarantine is over
			next := startWaiter(t, open(), "r")
			wantErr(t, first.Renew(t.Context()), nil)
			wantErr(t, first.manager.Raise(t.Context(), "r", first.Fence()+1), nil)
			release(t, first)
			wantErr(t, <-next, nil)
			last := acquire(t, first.manager, "r")
			if last.Fence() <= first.Fence()+1 {
				t.Errorf("got fence %d after %d; want a higher one than that of Raise", last.Fence(), first.Fence())
			}
			release(t, last)
			place := acquire(t, first.manager, "r", WithPlaces(1))
			next = startWaiter(t, open(), "r", WithPlaces(1))
			release(t, place)
			wantErr(t, <-next, nil)
			for _, server := range s {
				if refused, err := server.ControlClient(t).ACLLog(t.Context(), 10).Result(); err != nil || len(refused) > 0 {
					t.Errorf("Redis refused %v, %v", refused, err)
				}
			}
		})
	}
}
