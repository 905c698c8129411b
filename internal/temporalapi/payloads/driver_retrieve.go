package payloads

import (
	"context"
	"encoding/base64"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/protobuf/proto"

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
	isStopping := func() bool { return d.stopping.Load() > 0 }
	err = throughOutages(ctx, conn, d.waitingReads, isStopping, func(ctx context.Context) (err error) {
		raw, err = d.storage.read(ctx, claim.ClaimData)
		return err
	})
	return raw, err
}
