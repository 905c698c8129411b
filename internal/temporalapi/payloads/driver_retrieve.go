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

// stopCheckEvery is how often a waiting read checks whether a worker is stopping. It waits at least that long for Redis.
const stopCheckEvery = time.Second

// readThroughOutages retries a read until it succeeds. While a worker is stopping, it gives up if a try fails or Redis is
// not healthy. A read that has resumed after an outage continues, because its activity can still complete.
func (d *Driver) readThroughOutages(ctx context.Context, conn *redisstate.Conn, claim converter.StorageDriverClaim) (raw []byte, err error) {
	began := time.Now()
	isStopping := func() bool { return d.stopping.Load() > 0 && time.Since(began) >= stopCheckEvery }
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // a read that hangs, or that waits for its turn, would take too long to fail by itself
		for waiting.Err() == nil {
			backoff.Sleep(waiting, stopCheckEvery)
			if isStopping() && conn.Health().Status().State != redisstate.HealthUp {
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
