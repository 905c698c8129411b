package worker

import (
	"context"
	"sync/atomic"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/temporalapi/holdsweep"
)

// This file keeps waiters from being stuck on a lock or permit that could be free. It hands a stopped worker's waiters
// to other workers, and frees the holds of closed workflows.

// handBackTimeout limits how long handBackWaiters delays the stop of a worker. The activities that are next in line are
// handed back first, in case the time runs out.
const handBackTimeout = 5 * time.Second

// handBackWaiters ends the retry delays of the activities that a stopped worker had requeued until their turn, so that
// other workers pick them up.
func handBackWaiters(ctx context.Context, state *workerState) {
	if state.waiters == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), handBackTimeout)
	defer cancel()
	state.waiters.HandBack(ctx)
}

// sweeps keeps a connection to Temporal, over which the lock manager checks whether a lock's holder is a closed
// workflow. The connection of any client will do. The zero value is ready for use.
type sweeps struct {
	current atomic.Pointer[sweepConnection]
}

// sweepConnection is a connection to Temporal with its Sweeper. Connections do not share a Sweeper, because the clients
// of one plugin may have different servers.
type sweepConnection struct {
	conn    *grpc.ClientConn
	sweeper atomic.Pointer[holdsweep.Sweeper] // nil before the first sweep
}

// noteConnection remembers conn, unless an open connection is already known. It is called for each request to Temporal.
func (s *sweeps) noteConnection(conn *grpc.ClientConn) {
	known := s.current.Load()
	if known == nil || (known.conn != conn && known.conn.GetState() == connectivity.Shutdown) {
		s.current.CompareAndSwap(known, &sweepConnection{conn: conn})
	}
}

// sweepForAcquire makes the calls of Acquire on the plugin's lock manager free the holds of closed workflows, as waiting
// activities do.
func (p *Plugin) sweepForAcquire(rt *runtime, namespace string) {
	store := private.Of(rt.locks)
	store.OnRefusal(func(name string, permits int, oldest time.Time) {
		c := p.sweeps.current.Load()
		if c == nil {
			return
		}
		if c.sweeper.Load() == nil {
			c.sweeper.CompareAndSwap(nil, holdsweep.New(p.options.Logger, rt.telemetry.Metrics.AwaitedHoldAge.Observe))
		}
		sweeper, target := c.sweeper.Load(), holdsweep.Target{Name: name, Permits: permits, Oldest: oldest}
		if sweeper.IsDue(target) {
			from := holdsweep.Waiter{Temporal: workflowservice.NewWorkflowServiceClient(c.conn), Namespace: namespace}
			p.sweeping.start(func(ctx context.Context) { sweeper.Sweep(ctx, store, from, target) })
		}
	})
}
