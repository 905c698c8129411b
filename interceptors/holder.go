package interceptors

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
	"github.com/compozy/temporal-redis/locking"
)

// holder watches code that runs under locks or permits.
type holder struct {
	leases  []*locking.Lease
	permit  *queuelimit.Permit    // nil: none
	watcher *activitytask.Watcher // nil: there is no server
}

// overrunGrace is how long code keeps its locks and permits after Temporal has given up on it. The next attempt is
// blocked for that long, but code that hangs does not hold them forever.
const overrunGrace = time.Minute

// watch returns the context of the code, which has the leases. It is canceled when one of them is lost, or when
// Temporal has given up on the attempt. Call end when the code returns.
func (h holder) watch(ctx context.Context) (_ context.Context, end func()) {
	code, cancel := context.WithCancelCause(locking.NewContext(ctx, h.leases...))
	running, returned := context.WithCancel(context.WithoutCancel(ctx))

	stops := []func() bool{context.AfterFunc(ctx, func() {
		if deadline, bounded := ctx.Deadline(); bounded {
			h.releaseAfter(running, time.Until(deadline)+overrunGrace)
		}
	})}
	if h.watcher != nil {
		h.watcher.NoteHeartbeat()
		go func() {
			if cause := h.watcher.AwaitEnd(running); cause != nil {
				cancel(cause)
				h.releaseAfter(running, overrunGrace)
			}
		}()
	}
	for _, lease := range h.leases {
		watchLease := context.AfterFunc(lease.Context(), func() { cancel(context.Cause(lease.Context())) })
		stops = append(stops, watchLease)
	}
	return code, func() {
		for _, stop := range stops {
			stop()
		}
		returned()
		cancel(nil)
	}
}

// releaseAfter releases everything after d, unless running is done first.
func (h holder) releaseAfter(running context.Context, d time.Duration) {
	if !sleep(running, d) {
		return
	}
	h.permit.Release()
	for _, lease := range h.leases {
		_ = lease.Release(running) // the result is late, and not used
	}
}
