package interceptors

import (
	"context"
	"slices"
	"time"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/hold"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
)

// This file has what workers do about the canceled activities inside a hold, for which a release waits cancelGrace at
// most (workflow_holdinside.go).

// withCancelRequests returns a context that is canceled when the workflow has canceled the activity. The SDK learns of
// that only from heartbeats. Call end when the code returns.
func (w *waiter) withCancelRequests(ctx context.Context) (_ context.Context, end func()) {
	if w.watcher == nil {
		return ctx, func() {}
	}
	code, cancel := context.WithCancelCause(ctx)
	stop := w.watcher.AfterCancelRequest(&w.worker.runs, func() {
		// After this heartbeat the SDK reports the attempt as canceled, and not as failed.
		const heartbeatTimeout = 3 * time.Second
		request, stopRequest := context.WithTimeout(code, heartbeatTimeout)
		defer stopRequest()
		w.heartbeats.send(code, request)
		cancel(temporal.NewCanceledError())
	})
	return code, func() {
		stop()
		cancel(nil)
	}
}

// awaitCanceled stands for the code of hold.AwaitActivity. A workflow does not know the ids of its activities, so this
// waits for all canceled ones that have started since the first of the hold's was scheduled.
func (w *waiter) awaitCanceled(ctx context.Context) (any, error) {
	if w.watcher == nil || w.env.CanceledSince.IsZero() {
		return nil, w.policyError(errNoClaim)
	}
	w.slot.Yield()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopping := w.sdk.GetWorkerStopChannel(ctx)
	go func() {
		select {
		case <-stopping:
			cancel(errStopping) // another worker continues
		case <-ctx.Done():
		}
	}()

	isAwaited := func(a activitytask.Canceled) bool { return mayBeInside(a) && a.StartedSince(w.env.CanceledSince) }
	haveClosed := func(open []activitytask.Canceled) bool { return !slices.ContainsFunc(open, isAwaited) }
	return nil, w.worker.cancellations.Await(ctx, w.watcher, haveClosed)
}

func mayBeInside(a activitytask.Canceled) bool {
	return a.Type != hold.AcquireActivity && !isOfSession(a.Type)
}
