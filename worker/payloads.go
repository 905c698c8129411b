package worker

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/redisstate"
)

// ExternalPayloads moves large payloads (arguments and results of workflows and activities,
// signals and others) from Temporal's history to Redis. Workflow code does not change.
type ExternalPayloads struct {
	// MinBytes is the size from which a payload is stored in Redis. Defaults to 0: none is.
	MinBytes int
	// TTL is the payloads' time to live, extended by reading. A history cannot be read without
	// its payloads, so make it longer than the longest workflow, the retention of its Temporal
	// namespace and the longest pause of a schedule. Defaults to 90 days.
	TTL time.Duration
}

const (
	// DefaultPayloadTTL is the default of ExternalPayloads.TTL.
	DefaultPayloadTTL = 90 * 24 * time.Hour
	// maxPayloadBytes bounds one payload in Redis.
	maxPayloadBytes = 128 << 20
	minPayloadBytes = 1 << 10
)

func (e ExternalPayloads) validate() error {
	switch {
	case e.MinBytes < 0 || e.MinBytes > 0 && e.MinBytes < minPayloadBytes:
		return fmt.Errorf("worker: ExternalPayloads.MinBytes is %d; use 0 for none, or at least %d: history keeps 300 bytes in place of each", e.MinBytes, minPayloadBytes)
	case e.TTL < time.Millisecond:
		return fmt.Errorf("worker: ExternalPayloads.TTL is %v; use 0 for the default (%v), or more than your workflows take", e.TTL, DefaultPayloadTTL)
	}
	return nil
}

// errExternalStorage is returned if the client already has another external storage.
var errExternalStorage = errors.New("Options.ExternalPayloads is set and the client has an ExternalStorage of its own; remove one")

// ExternalStorage is the storage that the plugin sets on clients and replayers for
// ExternalPayloads. Tools that read histories without the plugin need it.
func (p *Plugin) ExternalStorage() converter.ExternalStorage {
	return converter.ExternalStorage{
		Drivers: []converter.StorageDriver{p.payloads}, DriverSelector: p.payloads,
		PayloadSizeThreshold: max(p.options.ExternalPayloads.MinBytes, minPayloadBytes),
	}
}

// storeExternally sets the plugin's storage on a client or replayer if ExternalPayloads is set.
func (p *Plugin) storeExternally(storage *converter.ExternalStorage) error {
	switch {
	case p.options.ExternalPayloads.MinBytes == 0:
		return nil
	case len(storage.Drivers) == 0:
		*storage = p.ExternalStorage()
		return nil
	case storage.Drivers[0].Name() == Name:
		return nil // the plugin is on this client twice
	}
	return fmt.Errorf("worker: %w", errExternalStorage)
}

// payloads stores payloads as configs, under the hash of their content: equal payloads are stored
// once, and a process reads each from Redis once. It implements the SDK's storage driver and
// selector.
type payloads struct{ plugin *Plugin }

const (
	// storeTimeout bounds the write of a payload; after it the payload goes into history.
	storeTimeout = 3 * time.Second
	// retrieveTimeout bounds the wait while Redis is away.
	retrieveTimeout = time.Minute
)

// Keys of a claim's data.
const (
	claimID        = "id"
	claimDigest    = "digest"
	claimNamespace = "namespace"
	claimPayload   = "payload" // instead of the others, if Redis did not take it
)

// Name implements converter.StorageDriver. Histories contain it, so it never changes.
func (*payloads) Name() string { return Name }

// Type implements converter.StorageDriver.
func (*payloads) Type() string { return "redis" }

// SelectDriver implements converter.StorageDriverSelector. While Redis is away, payloads stay in
// history.
func (d *payloads) SelectDriver(ctx converter.StorageDriverSelectContext, _ *commonpb.Payload) (converter.StorageDriver, error) {
	rt, err := d.plugin.ensureOpen(ctx.Context)
	if err == nil && rt.configs.Health().Available() {
		return d, nil
	}
	return nil, nil
}

// Store implements converter.StorageDriver. An error would lose the result of an activity. So if
// Redis goes away at this moment, the claim, which is in history, holds the payload itself.
func (d *payloads) Store(ctx converter.StorageDriverStoreContext, all []*commonpb.Payload) ([]converter.StorageDriverClaim, error) {
	claims := make([]converter.StorageDriverClaim, len(all))
	var storing errgroup.Group
	for i, payload := range all {
		storing.Go(func() error {
			return ctx.GetLimiter().Permit(ctx.Context, payload, func() (err error) {
				claims[i].ClaimData, err = d.store(ctx.Context, payload)
				return err
			})
		})
	}
	return claims, storing.Wait()
}

// store writes a payload and returns the data of its claim.
func (d *payloads) store(ctx context.Context, payload *commonpb.Payload) (map[string]string, error) {
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(payload)
	if err != nil {
		return nil, err
	}
	text, sum := base64.StdEncoding.EncodeToString(raw), sha256.Sum256(raw)
	rt, err := d.plugin.ensureOpen(ctx)
	if err != nil {
		return nil, err
	}
	namespace := rt.options.Namespace + payloadsNamespace
	store, err := rt.payloadsIn(namespace, d.plugin.options)
	if err != nil {
		return nil, err
	}
	within, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	refs, err := store.Set(within, redisstate.Entry{ID: hex.EncodeToString(sum[:]), Value: text})
	if err != nil {
		d.plugin.options.Logger.WarnContext(ctx, "a large payload goes into history, as it cannot be stored in Redis", "op", "payload", "error", err)
		return map[string]string{claimPayload: text}, nil
	}
	return map[string]string{claimID: refs[0].ID, claimDigest: string(refs[0].Digest), claimNamespace: namespace}, nil
}

// Retrieve implements converter.StorageDriver. It waits while Redis is away, because an error
// would use up an attempt of the activity.
func (d *payloads) Retrieve(ctx converter.StorageDriverRetrieveContext, claims []converter.StorageDriverClaim) ([]*commonpb.Payload, error) {
	within, cancel := context.WithTimeout(ctx.Context, retrieveTimeout)
	defer cancel()
	all := make([]*commonpb.Payload, len(claims))
	for i, claim := range claims {
		err := ctx.GetLimiter().Permit(within, claim, func() (err error) {
			all[i], err = d.retrieve(within, claim.ClaimData)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (d *payloads) retrieve(ctx context.Context, claim map[string]string) (*commonpb.Payload, error) {
	text := claim[claimPayload]
	if text != "" {
		return decodePayload(text)
	}
	rt, err := d.plugin.ensureOpen(ctx)
	if err != nil {
		return nil, err
	}
	store, err := rt.payloadsIn(claim[claimNamespace], d.plugin.options)
	if err != nil {
		return nil, err
	}
	var retry backoff.Backoff
	config, err := store.Get(outage.NewContext(ctx, func(ctx context.Context, err error) bool {
		return (errors.Is(err, redisstate.ErrUnavailable) || errors.Is(err, redisstate.ErrDenied)) && retry.Wait(ctx) == nil
	}), redisstate.Key{ID: claim[claimID], Digest: redisstate.Digest(claim[claimDigest])})
	switch {
	case errors.Is(err, redisstate.ErrClosed) && d.plugin.current() != rt: // the last worker has stopped meanwhile
		return d.retrieve(ctx, claim)
	case errors.Is(err, redisstate.ErrNotFound):
		return nil, fmt.Errorf("worker: the payload %s is not in Redis any more, and history has only its id: "+
			"restore Redis' data, and raise ExternalPayloads.TTL (%s) if it expired: %w", claim[claimID], d.plugin.options.ExternalPayloads.TTL, err)
	}
	if err == nil {
		err = config.Unmarshal(&text)
	}
	if err != nil {
		return nil, fmt.Errorf("worker: read a payload from Redis: %w", err)
	}
	return decodePayload(text)
}

func decodePayload(text string) (*commonpb.Payload, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	payload := new(commonpb.Payload)
	return payload, proto.Unmarshal(raw, payload)
}

// payloadsNamespace is appended to the namespace of the configs.
const payloadsNamespace = ":payloads"

// payloadsIn returns the store of a namespace. It is not always the plugin's own: a worker of
// another Temporal namespace may have written the payload.
func (rt *runtime) payloadsIn(namespace string, o Options) (*redisstate.Store, error) {
	rt.payloadsMu.Lock()
	defer rt.payloadsMu.Unlock()
	if store := rt.payloads[namespace]; store != nil {
		return store, nil
	}
	options := rt.options
	options.Namespace, options.TTL, options.FixedTTL, options.Source = namespace, o.ExternalPayloads.TTL, false, nil
	options.MaxConfigBytes, options.NearCacheByKey = maxPayloadBytes, false
	store, err := redisstate.NewStore(rt.configs.Client(), options)
	if err != nil {
		return nil, fmt.Errorf("worker: %w", err)
	}
	rt.payloads[namespace] = store
	return store, nil
}
