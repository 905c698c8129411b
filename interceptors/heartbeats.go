package interceptors

import (
	"context"
	"sync"
	"time"

	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

// heartbeatEvery is the interval of heartbeats during a wait, unless the heartbeat time-out needs a
// shorter one. It is long because Temporal Cloud bills each heartbeat.
const heartbeatEvery = 10 * time.Second

// heartbeats are those of an attempt. Several calls of the author's code may wait at once.
type heartbeats struct {
	mu      sync.Mutex
	details []any // the last ones of the author's code
}

// slowPreparation is the time after which the steps before the code count as a wait.
const slowPreparation = 100 * time.Millisecond

// heartbeatIfSlow sends heartbeats until end is called, unless that happens soon. It calls onStop if the
// worker stops meanwhile.
func (a *attempt) heartbeatIfSlow(ctx context.Context, onStop func()) (end func()) {
	return outage.IfSlow(slowPreparation, func(ended <-chan struct{}) { a.heartbeatUntil(ctx, ended, onStop) })
}

// ignoreStop is the onStop of a wait that goes on while the worker stops.
func ignoreStop() {}

// heartbeatUntil sends the heartbeats of a wait. They prevent a time-out, and their replies tell the SDK
// that the activity was canceled, paused or reset, upon which it ends the context.
func (a *attempt) heartbeatUntil(ctx context.Context, ended <-chan struct{}, onStop func()) {
	if a.info.IsLocalActivity {
		return
	}
	every := heartbeatEvery
	if limit := a.info.HeartbeatTimeout; limit > 0 {
		every = min(every, limit/2)
		a.heartbeat(ctx)       // the code may have used most of the time-out before it began to wait
		defer a.heartbeat(ctx) // and has all of it afterwards
	}
	stopping := a.outbound.GetWorkerStopChannel(ctx)
	tick := time.Tick(every)
	for {
		select {
		case <-tick:
			a.heartbeat(ctx)
		case <-stopping:
			stopping = nil // a closed channel would be ready again
			onStop()
		case <-ended:
			return
		}
	}
}

// heartbeat sends one. It replaces the details of the last one at the server, so it repeats them. If the
// data converter cannot encode them again, it sends nothing.
func (a *attempt) heartbeat(ctx context.Context) {
	h := &a.heartbeats
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	defer func() { _ = recover() }() // the data converter may panic at raw values
	if h.details == nil && a.outbound.HasHeartbeatDetails(ctx) {
		h.details = a.earlierDetails(ctx)
		if h.details == nil {
			return
		}
	}
	a.outbound.RecordHeartbeat(ctx, h.details...)
}

// maxDetails limits the heartbeat details that are repeated. The SDK does not return their number.
const maxDetails = 64

// earlierDetails returns the heartbeat details of earlier attempts, undecoded, or nil if the data
// converter does not support that.
func (a *attempt) earlierDetails(ctx context.Context) (details []any) {
	raw := make([]converter.RawValue, maxDetails)
	targets := make([]any, maxDetails)
	for i := range raw {
		targets[i] = &raw[i]
	}
	if err := a.outbound.GetHeartbeatDetails(ctx, targets...); err != nil {
		return nil
	}
	for _, one := range raw {
		if one.Payload() != nil {
			details = append(details, one)
		}
	}
	return details
}
