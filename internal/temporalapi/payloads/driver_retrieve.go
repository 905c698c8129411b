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
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go d.cancelIfWorkerStops(waiting, cancel)
	err = throughOutages(waiting, conn, d.waitingReads, func(ctx context.Context) (err error) {
		raw, err = d.storage.read(ctx, claim.ClaimData)
		return err
	})
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("worker: gave up reading a payload, because a worker is stopping: %w", rediserr.ErrUnavailable)
	}
	return raw, err
}

// cancelIfWorkerStops checks once a second whether a worker is stopping, and then calls cancel. It returns when ctx is done.
func (d *Driver) cancelIfWorkerStops(ctx context.Context, cancel context.CancelFunc) {
	for ctx.Err() == nil {
		backoff.Sleep(ctx, time.Second)
		if d.stopping.Load() > 0 {
			cancel()
		}
	}
}
