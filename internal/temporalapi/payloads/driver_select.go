package payloads

import (
	"context"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/redisstate"
)

// SelectDriver implements converter.StorageDriverSelector. If it returns no driver, the payload goes to Temporal unchanged.
func (d *Driver) SelectDriver(call converter.StorageDriverSelectContext, payload *commonpb.Payload) (converter.StorageDriver, error) {
	call.Context = markLastHeartbeat(call.Context, call.Target)
	if d.staysInRequest(call, payload) {
		return nil, nil
	}
	return d, nil
}

// staysInRequest reports whether a payload goes to Temporal instead of Redis. If so, it counts the payload's size
// against the room in the request or history.
func (d *Driver) staysInRequest(call converter.StorageDriverSelectContext, payload *commonpb.Payload) bool {
	ctx, size := call.Context, proto.Size(payload)
	if isHeartbeat(ctx) {
		var done func()
		ctx, done = d.heartbeats.firstHalf(ctx)
		defer done()
	}
	conn, options, err := d.connect(ctx)
	if isUnavailable := err != nil || !conn.Health().Available(); isUnavailable {
		return d.takeInOutage(call.Context, routeOf(call.Context, call.Target), size)
	}
	namespace := options.Namespace + namespaceSuffix

	// With encryption keys, keep using Redis even if it is nearly full: the keys would not encrypt a payload in history.
	savesMemory := d.isNearlyFull(ctx) && options.Keys == nil && !d.storage.isInRedis(ctx, conn, namespace, payload)
	if savesMemory && d.takeForMemory(call.Context, routeOf(call.Context, call.Target), size) {
		d.warning.Do(func() {
			d.options.Logger.Warn("Redis uses 80 % of its memory or more, so new large payloads go into history as far as they fit; "+
				"status events count toward that, so shorten Events.Retention or raise maxmemory (docs/memory.md)", "op", "payload")
		})
		return true
	}

	cannotWait := isHeartbeat(ctx) || (d.tasks.hasQuery(call.Target) && mayBeQueryResult(call.Context))
	if !cannotWait || size > roomInHistory {
		return false
	}
	err = d.writeEarly(ctx, conn, namespace, payload)
	if err == nil || d.heartbeats.overflows(call.Context, size) || !d.takeInOutage(call.Context, routeOf(call.Context, call.Target), size) {
		return false
	}
	d.warnOfFailedWrite(ctx, err)
	return true
}

// takeInOutage reports whether a payload that Redis cannot store may go to Temporal. If so, it reserves room for the payload.
func (d *Driver) takeInOutage(ctx context.Context, r route, bytes int) bool {
	return d.take(r, bytes, func() bool { return d.history.takeInOutage(ctx, r, bytes) })
}

// takeForMemory reports whether a payload that a nearly full Redis could still store may go to Temporal instead. If so,
// it reserves room for the payload. The retry of a workflow task always uses Redis, because the task may have been too
// large on another worker.
func (d *Driver) takeForMemory(ctx context.Context, r route, bytes int) bool {
	return !d.tasks.isRetry(r) && d.take(r, bytes, func() bool { return d.history.takeForMemory(ctx, r.target, bytes) })
}

// take reports whether a payload may go to Temporal, and if so reserves room for it. The arguments and results of queries have
// their own room, and a workflow task that was too large before gets none. In all other cases, fromBudget decides.
func (d *Driver) take(r route, bytes int, fromBudget func() bool) bool {
	switch {
	case r.queryArguments != nil:
		return r.queryArguments.Add(int64(bytes)) <= roomInHistory
	case !r.isOfTask:
		return fromBudget()
	case d.tasks.wasTooLarge(r.sender):
		return false
	}
	isForQuery := r.mayBeQueryResult && !d.history.isExceeded(r.sender) && d.tasks.takeForQuery(r.sender, bytes)
	if !isForQuery && !fromBudget() {
		return false
	}
	d.tasks.notePayload(r.sender, bytes)
	return true
}

// isNearlyFull reports whether further payloads could soon make Redis reject writes.
func (d *Driver) isNearlyFull(ctx context.Context) bool {
	master := d.options.Memory()
	if master == nil {
		return false
	}
	usage := master.Current(ctx)
	return usage.Share() >= memory.HistoryFrom && !usage.Evicts
}

// earlyClaim is the result of writeEarly.
type earlyClaim struct {
	data   map[string]string
	expiry *time.Timer // deletes the claim if the SDK never calls Store
}

// writeEarly tries once to write a payload before the SDK calls Store, and keeps the claim for that call. If a write fails in
// Store, the payload can reach Temporal only inside its claim, where it is a third larger.
func (d *Driver) writeEarly(ctx context.Context, conn *redisstate.Conn, namespace string, payload *commonpb.Payload) error {
	if isHeartbeat(ctx) {
		// Limit the concurrent writes. Thousands of activities may send heartbeats at the same time, and the SDK's
		// limiter does not cover SelectDriver.
		if err := d.heartbeatWrites.Acquire(ctx, 1); err != nil {
			return err
		}
		defer d.heartbeatWrites.Release(1)
	}
	raw, err := encode(payload)
	if err != nil {
		return err
	}
	claim, err := d.writeOnce(telemetry.OfPlugin(ctx), conn, namespace, raw)
	if err != nil {
		return err
	}
	d.earlyClaims.Store(payload, earlyClaim{data: claim, expiry: time.AfterFunc(waitLimit, func() { d.earlyClaims.Delete(payload) })})
	return nil
}

// takeEarlyClaim returns the data of the claim that writeEarly has kept for a payload, or nil.
func (d *Driver) takeEarlyClaim(call converter.StorageDriverStoreContext, payload *commonpb.Payload) map[string]string {
	found, _ := d.earlyClaims.LoadAndDelete(payload)
	claim, isWritten := found.(earlyClaim)
	if !isWritten {
		return nil
	}
	claim.expiry.Stop()

	// The SDK logs a warning unless Store asks for a permit, but there is no reason to wait for one.
	canceled, cancel := context.WithCancel(call.Context)
	cancel()
	_ = call.GetLimiter().Permit(canceled, payload, func() error { return nil })
	return claim.data
}
