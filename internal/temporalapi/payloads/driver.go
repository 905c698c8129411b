// Package payloads keeps large payloads in Redis instead of Temporal's history. It is a storage driver
// for the SDK.
//
// A payload is stored as a config under the hash of its content. So equal payloads are stored once, and a
// process reads and decodes each once.
//
// While Redis is away, new payloads go into history as far as they fit (history.go). The others wait for
// Redis, and so does reading. The activities that they belong to get more time meanwhile (wait.go).
package payloads

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/converter"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/redisstate"
)

// maxBytes bounds one payload in Redis.
const maxBytes = 128 << 20

// namespaceSuffix is appended to the namespace of the configs.
const namespaceSuffix = ":payloads"

// Keys of a claim's data.
const (
	claimID        = "id"
	claimDigest    = "digest"
	claimNamespace = "namespace"
	claimPayload   = "payload" // instead of the others, if Redis did not take it
)

// Options are the settings of a Driver.
type Options struct {
	// Name is the driver's name in histories.
	Name string
	// TTL is the time to live of payloads.
	TTL time.Duration
	// Connect returns the connection to Redis, always the same, and the options of the configs.
	Connect func(context.Context) (*redisstate.Conn, redisstate.Options, error)
	Logger  *slog.Logger
}

// Driver implements the SDK's storage driver and selector. It is safe for concurrent use.
type Driver struct {
	options  Options
	history  historyBudget
	stopping atomic.Int32 // workers that are stopping

	mu     sync.Mutex
	stores map[string]*redisstate.Store // by namespace
	stored map[string]redisstate.Digest // by id: what this process has stored lately
}

// New returns a driver that has not connected yet.
func New(o Options) *Driver {
	return &Driver{options: o, stores: make(map[string]*redisstate.Store), stored: make(map[string]redisstate.Digest)}
}

// Name implements converter.StorageDriver.
func (d *Driver) Name() string { return d.options.Name }

// Type implements converter.StorageDriver.
func (*Driver) Type() string { return "redis" }

// SelectDriver implements converter.StorageDriverSelector. No driver means history.
func (d *Driver) SelectDriver(ctx converter.StorageDriverSelectContext, payload *commonpb.Payload) (converter.StorageDriver, error) {
	conn, _, err := d.connect(ctx.Context)
	away := err != nil || !conn.Health().Available()
	if away && d.history.take(ctx.Target, proto.Size(payload)) {
		return nil, nil
	}
	return d, nil
}

// connect returns the connection. A process without a worker has nobody else who starts its health monitor.
func (d *Driver) connect(ctx context.Context) (*redisstate.Conn, redisstate.Options, error) {
	conn, options, err := d.options.Connect(ctx)
	if err == nil {
		conn.Health().Start()
	}
	return conn, options, err
}

// Store implements converter.StorageDriver.
func (d *Driver) Store(ctx converter.StorageDriverStoreContext, all []*commonpb.Payload) ([]converter.StorageDriverClaim, error) {
	within, done := waitToStore(ctx.Context)
	defer done()
	claims := make([]converter.StorageDriverClaim, len(all))
	var storing errgroup.Group
	for i, payload := range all {
		storing.Go(func() error {
			return ctx.GetLimiter().Permit(within, payload, func() (err error) {
				claims[i].ClaimData, err = d.store(within, ctx.Target, payload)
				return err
			})
		})
	}
	return claims, storing.Wait()
}

// store writes a payload and returns the data of its claim. An error would lose the result of an activity.
// So if Redis goes away at this moment, the claim holds the payload itself, or the write waits.
func (d *Driver) store(ctx context.Context, target converter.StorageDriverTargetInfo, payload *commonpb.Payload) (map[string]string, error) {
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(payload)
	if err != nil {
		return nil, err
	}
	conn, options, err := d.connect(ctx)
	if err != nil {
		return nil, err
	}
	namespace := options.Namespace + namespaceSuffix
	once, cancel := whileAvailable(ctx, conn)
	claim, err := d.write(once, namespace, raw)
	cancel()
	if err == nil {
		d.history.reset()
		return claim, nil
	}
	if d.history.take(target, base64.StdEncoding.EncodedLen(len(raw))) {
		d.options.Logger.WarnContext(ctx, "a large payload goes into history, as it cannot be stored in Redis", "op", "payload", "error", err)
		return map[string]string{claimPayload: base64.StdEncoding.EncodeToString(raw)}, nil
	}
	claim, err = d.write(throughOutages(ctx, conn, func() bool { return false }), namespace, raw)
	if err != nil {
		return nil, fmt.Errorf("worker: store a payload of %d bytes, for which history has no room, in Redis: %w", len(raw), err)
	}
	return claim, nil
}

// write writes a payload to Redis, unless that has it already.
func (d *Driver) write(ctx context.Context, namespace string, raw []byte) (claim map[string]string, err error) {
	store, err := d.storeOf(ctx, namespace)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(raw)
	key := redisstate.Key{ID: hex.EncodeToString(sum[:])}
	key.Digest = d.storedDigest(key.ID)
	if key.Digest == "" || !d.isFresh(ctx, store, key) {
		refs, err := store.Set(ctx, redisstate.Entry{ID: key.ID, Value: base64.StdEncoding.EncodeToString(raw)})
		if err != nil {
			return nil, err
		}
		key = refs[0].Key()
		d.remember(key)
	}
	return map[string]string{claimID: key.ID, claimDigest: string(key.Digest), claimNamespace: namespace}, nil
}

// isFresh reports whether Redis has a payload with nearly all of its time to live. Only Redis knows: it may
// have lost its data.
func (d *Driver) isFresh(ctx context.Context, store *redisstate.Store, key redisstate.Key) bool {
	left, err := store.TTL(ctx, key)
	return err == nil && left > d.options.TTL-d.options.TTL/100
}

func (d *Driver) storedDigest(id string) redisstate.Digest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored[id]
}

// mostRemembered bounds Driver.stored, to about a megabyte.
const mostRemembered = 4096

func (d *Driver) remember(key redisstate.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.stored) >= mostRemembered {
		clear(d.stored)
	}
	d.stored[key.ID] = key.Digest
}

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
		if isOutage(err) || err != nil && within.Err() != nil {
			activitytask.PayloadUnread()
		}
		if err != nil {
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

// storeOf returns the store of a namespace. It is not always the plugin's own: a worker of another
// Temporal namespace may have written the payload.
func (d *Driver) storeOf(ctx context.Context, namespace string) (*redisstate.Store, error) {
	conn, options, err := d.options.Connect(ctx)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if store := d.stores[namespace]; store != nil {
		return store, nil
	}
	options.Namespace, options.TTL, options.FixedTTL = namespace, d.options.TTL, false
	options.Source, options.Codec, options.MaxConfigBytes = nil, nil, maxBytes
	store, err := redisstate.NewStore(conn.Client(), options)
	if err != nil {
		return nil, fmt.Errorf("worker: %w", err)
	}
	d.stores[namespace] = store
	return store, nil
}

// Close closes the driver's stores, but not the connection.
func (d *Driver) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for _, store := range d.stores {
		errs = append(errs, store.Close())
	}
	return errors.Join(errs...)
}
