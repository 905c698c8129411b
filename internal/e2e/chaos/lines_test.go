//go:build integration && chaos

package chaos

import (
	"context"
	"fmt"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/locking"
)

// A step with a lock gets no schedule-to-close timeout, because other steps may rightly keep it waiting for longer. The lines
// in this file have locks and limits of their own, on the failing master of a Cluster, so only the fault can use up their time.
const (
	lineLength  = 5
	lineTimeout = 30 * time.Second // less than half of longFault
)

// line is several activities that wait for one lock or limit.
type line struct {
	Name    string
	IsLimit bool
}

// startLines starts lines before the fault. Call checkLines at the start of the fault; it adds further lines.
func (a *app) startLines() (checkLines func(context.Context)) {
	names := a.namesOnFailingMaster(4)
	locks := must(a.starter.plugin.Locks(bg))
	leases := []*locking.Lease{must(locks.Acquire(bg, names[0])), must(locks.Acquire(bg, names[1], locking.WithPlaces(1)))}
	var runs []client.WorkflowRun
	start := func(lock, limit string) {
		runs = append(runs, a.startWorkflow(lock, Line, line{Name: lock}), a.startWorkflow(limit, Line, line{Name: limit, IsLimit: true}))
	}
	start(names[0], names[1])
	sleep(2 * time.Second)

	return func(ctx context.Context) {
		sleep(2 * time.Second)
		start(names[2], names[3])
		each(leases, func(lease *locking.Lease) { _ = lease.Release(bg) }) // fails, and the lease expires during the fault
		for _, run := range runs {
			if err := run.Get(ctx, nil); err != nil {
				report("line", a, "%v", err)
			}
		}
	}
}

func (r *round) namesOnFailingMaster(count int) (names []string) {
	for i := 0; len(names) < count; i++ {
		if name := fmt.Sprint("line", i); r.master.admin.Exists(bg, name).Err() == nil { // other masters' keys get MOVED
			names = append(names, name)
		}
	}
	return names
}

// Line runs the activities of a line.
func Line(ctx workflow.Context, l line) error {
	ctx = workflow.WithScheduleToCloseTimeout(ctx, lineTimeout)
	if l.IsLimit {
		ctx = temporalredis.WithLimit(ctx, l.Name, 1)
	} else {
		ctx = temporalredis.WithLock(ctx, l.Name)
	}
	return fork(ctx, new(State), lineLength, func(ctx workflow.Context, _ int, _ *State) error {
		return workflow.ExecuteActivity(ctx, TakeTurn).Get(ctx, nil)
	})
}

func TakeTurn(context.Context) error { return nil }
