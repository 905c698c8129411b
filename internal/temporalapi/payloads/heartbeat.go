package payloads

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

type heartbeatKey struct{}

// OfHeartbeat marks the context of a heartbeat. Each heartbeat replaces the previous details, so details do not add up.
func OfHeartbeat(ctx context.Context) context.Context {
	return context.WithValue(ctx, heartbeatKey{}, true)
}

func isHeartbeat(ctx context.Context) bool { return ctx.Value(heartbeatKey{}) != nil }

// markLastHeartbeat applies OfHeartbeat to the heartbeat that the SDK sends after an attempt has failed or was canceled. No
// interceptor sees that heartbeat.
//
// Unlike the attempt's result, the heartbeat has the activity's context. Unlike a signal or another call that the activity's code
// makes with a client, the heartbeat has either no target (SDK 1.50) or a target with both a run and a type (SDK 1.53).
func markLastHeartbeat(ctx context.Context, target converter.StorageDriverTargetInfo) context.Context {
	if activity.IsActivity(ctx) && (target == nil || hasRunAndType(target)) {
		return OfHeartbeat(ctx)
	}
	return ctx
}

// heartbeatTimes has the time until which each heartbeat in flight may use Redis. It is safe for concurrent use.
type heartbeatTimes struct {
	halves sync.Map // maps the Done channel of a heartbeat's context to its *heartbeat
}

// heartbeat is the state that all details of one heartbeat share.
type heartbeat struct {
	began     time.Time
	half      time.Time    // when half of the heartbeat's time is over
	unwritten atomic.Int64 // the bytes of the details that Redis has not stored in the first half

	// isSlow is set if Redis responds, but is slow to store the details. The remaining details are then left to Store,
	// which writes them concurrently.
	isSlow atomic.Bool
}

// of returns the state of a heartbeat. If firstHalf has not seen its context, it returns an empty state that nothing shares.
func (h *heartbeatTimes) of(ctx context.Context) *heartbeat {
	found, _ := h.halves.Load(ctx.Done())
	if beat, isKnown := found.(*heartbeat); isKnown {
		return beat
	}
	return new(heartbeat)
}

// maxDetailsBytes is Temporal's default limit for all details of one heartbeat.
const maxDetailsBytes = 2 << 20

// overflows counts a detail that Redis has not stored in the first half, and reports whether its heartbeat has no room for it.
// The SDK selects a driver for one detail after the other, so even a healthy Redis may not get to all of them in that time.
func (h *heartbeatTimes) overflows(ctx context.Context, bytes int) bool {
	return h.of(ctx).unwritten.Add(int64(bytes)) > maxDetailsBytes
}

// firstHalf returns a context that is done when half of a heartbeat's time is over, which leaves the other half for the request
// to Temporal. All details of one heartbeat share that half. The activity does not time out until done is called.
//
// The context ignores the cancellation of ctx. A canceled activity still sends heartbeats, and their writes must not
// fail as if Redis were unavailable.
func (h *heartbeatTimes) firstHalf(ctx context.Context) (_ context.Context, done func()) {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return ctx, func() {}
	}
	found, isKnown := h.halves.LoadOrStore(ctx.Done(), &heartbeat{began: time.Now(), half: time.Now().Add(time.Until(deadline) / 2)})
	if !isKnown {
		context.AfterFunc(ctx, func() { h.halves.Delete(ctx.Done()) })
	}
	beat, _ := found.(*heartbeat)
	within, cancel := context.WithDeadline(context.WithoutCancel(ctx), beat.half)
	endWatch := outage.Begin(ctx) // extends the timeout if the activity's code is still running
	resume := pauseClocksIfSlow() // extends the timeout if the code has already returned
	return within, func() {
		resume()
		endWatch()
		cancel()
	}
}
