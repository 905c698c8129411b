package attempt

import (
	"context"
	"errors"
	"time"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/locking"
)

// RunHolds checks and releases holds outside of attempts, for runs that continue as new inside a hold. It is safe for
// concurrent use.
type RunHolds struct{ Worker *Worker }

// IsLost reports whether Redis confirms that a run no longer has a hold. It returns false when ctx is done.
func (h RunHolds) IsLost(ctx context.Context, namespace string, run workflow.Execution, ref callheader.HoldRef) bool {
	checked := make(chan error, 1)
	go func() { // the store has a timeout of its own, and ignores that of ctx
		checked <- h.withStore(namespace, func(store hold.Store[*locking.Lease]) error {
			lease, err := store.Check(ctx, claimOf(namespace, run, ref), ref.Grant)
			if err == nil {
				_ = lease.Release(ctx) // this only stops the periodic checks
			}
			return err
		})
	}()
	select {
	case err := <-checked:
		return errors.Is(err, hold.ErrNotHeld)
	case <-ctx.Done():
		return false
	}
}

// releaseFor is how long Release retries. After that time, a waiter frees the hold of a closed run.
const releaseFor = time.Minute

// Release releases a hold of a run that has closed. It retries while Redis is unavailable.
func (h RunHolds) Release(ctx context.Context, namespace string, run workflow.Execution, ref callheader.HoldRef) {
	ctx, cancel := context.WithTimeout(ctx, releaseFor)
	defer cancel()
	release := func(store hold.Store[*locking.Lease]) error {
		return store.Release(ctx, claimOf(namespace, run, ref), ref.Grant)
	}
	err := h.withStore(namespace, release)
	for errors.Is(err, locking.ErrUnavailable) && backoff.Sleep(ctx, backoff.Jitter(time.Second)) {
		err = h.withStore(namespace, release)
	}

	log := h.Worker.options.Logger
	switch {
	case err == nil:
		h.Worker.lines.Released(waitlist.Name{Name: ref.Name, Permits: ref.Permits}, max(ref.Grant.Age(), 0))
	case !errors.Is(err, hold.ErrNotHeld):
		log.Warn("the hold of a closed run was not released, so its next holder is delayed by up to 90 s",
			"op", "release", "workflow_id", run.ID, "error", err)
	case ref.IsLock():
		log.Error("a workflow has continued as new without noticing that it had lost the lock of RunLocked",
			"op", "release", "workflow_id", run.ID, "error", holdLost(ref.Name))
	}
}

// withStore calls use with the store of holds, unless the plugin is closed or has the keys of another namespace.
func (h RunHolds) withStore(namespace string, use func(hold.Store[*locking.Lease]) error) error {
	res, leave, err := h.Worker.host.Enter()
	if err != nil {
		return err
	}
	defer leave()
	if err := h.Worker.events.CheckNamespace(res.TemporalNamespace, namespace); err != nil {
		return err
	}
	store := holdStoreOf(res.Locks)
	if store == nil {
		return errNoHolds
	}
	return use(store)
}
