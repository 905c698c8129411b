package payloads

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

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
		err := ctx.GetLimiter().Permit(within, claim, func() error {
			raw, err := d.read(within, claim.ClaimData)
			if err != nil {
				return err
			}
			all[i] = new(commonpb.Payload)
			return proto.Unmarshal(raw, all[i])
		})
		if err != nil {
			if gaveUpWaiting := rediserr.IsTransient(err) || within.Err() != nil; gaveUpWaiting {
				activitytask.PayloadUnread()
			}
			return nil, err
		}
	}
	return all, nil
}

// read returns the bytes of a payload, which other readers share.
func (d *Driver) read(ctx context.Context, claim map[string]string) ([]byte, error) {
	if text := claim[claimPayload]; text != "" {
		return base64.StdEncoding.DecodeString(text)
	}
	conn, _, err := d.connect(ctx)
	if err != nil {
		return nil, err
	}
	store, err := d.storeOf(ctx, claim[claimNamespace])
	if err != nil {
		return nil, err
	}
	key := redisstate.Key{ID: claim[claimID], Digest: redisstate.Digest(claim[claimDigest])}
	ctx = throughOutages(ctx, conn, func() bool { return d.stopping.Load() > 0 })
	raw, _, err := redisstate.For[[]byte](store).Get(ctx, key) // JSON has bytes in base64
	if errors.Is(err, redisstate.ErrNotFound) {
		return nil, fmt.Errorf("worker: the payload %s is not in Redis any more, and history has only its id: "+
			"restore Redis' data, and raise ExternalPayloads.TTL (%s) if it expired: %w", key.ID, d.options.TTL, err)
	}
	if err != nil {
		return nil, fmt.Errorf("worker: read a payload from Redis: %w", err)
	}
	return *raw, nil
}
