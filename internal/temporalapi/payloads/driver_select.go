package payloads

import (
	"context"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/memory"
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
	savesMemory := d.isNearlyFull(ctx) && !hasKey(options) && !d.storage.isInRedis(ctx, conn, namespace, payload)
	if savesMemory && d.takeForMemory(call.Context, routeOf(call.Context, call.Target), size) {
		d.warning.Do(func() {
			d.options.Logger.Warn("Redis uses 80 % of its memory or more, so new large payloads go into history as far as they fit; "+
				"status events count toward that, so shorten Events.Retention or raise maxmemory (docs/scaling.md#memory)", "op", "payload")
		})
		return true
	}

	cannotWait := isHeartbeat(ctx) || (d.tasks.hasQuery(call.Target) && mayBeQueryResult(call.Context))
	if !cannotWait || size > roomInHistory || d.heartbeats.of(call.Context).isSlow.Load() {
		return false
	}
	err = d.writeEarly(ctx, call, conn, namespace, payload)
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

// writeEarly tries once to write a payload before the SDK calls Store. If a write fails in Store, the payload can reach
// Temporal only inside its claim, where it is a third larger. It returns nil if the payload should go to Redis.
//
// The write is abandoned when ctx is done. But if a heartbeat's write is slow although Redis responds, writeEarly returns
// and lets it continue. A healthy Redis has to get all details, because they may be too large for Temporal together.
func (d *Driver) writeEarly(
	ctx context.Context, call converter.StorageDriverSelectContext, conn *redisstate.Conn, namespace string, payload *commonpb.Payload,
) error {
	raw, err := encode(payload)
	if err != nil {
		return err
	}
	responds, release := make(chan struct{}), func() {}
	if isHeartbeat(ctx) {
		// Limit the concurrent writes. Thousands of activities may send heartbeats at the same time, and the SDK's
		// limiter does not cover SelectDriver.
		if err := d.heartbeatWrites.Acquire(ctx, 1); err != nil {
			return err
		}
		release = func() { d.heartbeatWrites.Release(1) }
		check := time.AfterFunc(slow, func() {
			if d.storage.acceptsWrites(ctx, conn, namespace, raw) {
				close(responds)
			}
		})
		defer check.Stop()
	}
	write := d.earlyWrites.start(call.Context, payload, func(ctx context.Context) (map[string]string, error) {
		defer release()
		return d.writeOnce(ctx, conn, namespace, raw)
	})
	select {
	case <-responds:
	case <-write.done:
		err = write.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		write.cancel()
		d.earlyWrites.take(payload)
		return err
	}
	beat := d.heartbeats.of(call.Context)
	beat.isSlow.Store(time.Since(beat.began) >= slow)
	return nil
}
