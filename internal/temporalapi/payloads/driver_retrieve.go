package payloads

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/redisstate"
)

// Retrieve implements converter.StorageDriver.
func (d *Driver) Retrieve(ctx converter.StorageDriverRetrieveContext, claims []converter.StorageDriverClaim) ([]*commonpb.Payload, error) {
	within, done := waitToRetrieve(ctx.Context)
	defer done()
	all := make([]*commonpb.Payload, len(claims))
	for i, claim := range claims {
		raw, err := d.retrieve(within, ctx, claim)
		if err != nil {
			if gaveUpWaiting := rediserr.IsTransient(err) || within.Err() != nil; gaveUpWaiting {
				activitytask.PayloadUnread()
			}
			return nil, err
		}
		all[i] = new(commonpb.Payload)
		if err := proto.Unmarshal(raw, all[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// retrieve first tries to read a payload while holding a permit of the SDK's limiter. If Redis is unavailable, it
// releases the permit and waits for Redis.
func (d *Driver) retrieve(
	ctx context.Context, call converter.StorageDriverRetrieveContext, claim converter.StorageDriverClaim,
) (raw []byte, err error) {
	var conn *redisstate.Conn
	mustWait := false
	err = call.GetLimiter().Permit(ctx, claim, func() (err error) {
		if text := claim.ClaimData[claimPayload]; text != "" {
			raw, err = base64.StdEncoding.DecodeString(text)
			return err
		}
		if conn, _, err = d.connect(ctx); err != nil {
			return err
		}
		once, cancel := whileAvailable(ctx, conn, firstReadTimeout(conn))
		defer cancel()
		raw, err = d.storage.read(once, claim.ClaimData)
		mustWait = err != nil && (rediserr.IsTransient(err) || once.Err() != nil)
		return err
	})
	if !mustWait {
		return raw, err
	}
	return d.readThroughOutages(ctx, conn, claim)
}

// minReadWait is how long a read waits for Redis even if a worker is stopping.
const minReadWait = time.Second

// readThroughOutages retries a read whose first try has failed. While a worker is stopping, it gives up if another try
// fails, or if Redis is unavailable. A read that has resumed after an outage continues, because its activity can complete.
func (d *Driver) readThroughOutages(ctx context.Context, conn *redisstate.Conn, claim converter.StorageDriverClaim) (raw []byte, err error) {
	began, failedDuringStop := time.Now(), d.stopping.Load() > 0
	isStopping := func() bool { return d.stopping.Load() > 0 && time.Since(began) >= minReadWait }
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // a read that hangs, or that waits for its turn, would take too long to fail by itself
		for waiting.Err() == nil {
			backoff.Sleep(waiting, minReadWait)
			if isStopping() && isLikelyToFail(conn.Health().Status().State, failedDuringStop) {
				cancel()
			}
		}
	}()
	err = throughOutages(waiting, conn, d.waitingReads, isStopping, func(ctx context.Context) (err error) {
		raw, err = d.storage.read(ctx, claim.ClaimData)
		return err
	})
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("worker: gave up reading a payload, because a worker is stopping: %w", rediserr.ErrUnavailable)
	}
	return raw, err
}

// isLikelyToFail reports whether the next try of a read will probably fail. If Redis is only degraded, as when one master
// of a Cluster is down, the payload may be on a healthy master. Only a recent failure of the read then suggests otherwise.
func isLikelyToFail(state redisstate.HealthState, failedRecently bool) bool {
	return state == redisstate.HealthDown || (state == redisstate.HealthDegraded && failedRecently)
}
