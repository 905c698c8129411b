package payloads

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"

	commonpb "go.temporal.io/api/common/v1"
	"google.golang.org/protobuf/proto"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/redisstate"
)

// maxBytes bounds one payload in Redis.
const maxBytes = 128 << 20

// storage reads and writes payloads in Redis. It is safe for concurrent use.
type storage struct {
	options Options

	mu     sync.Mutex
	stores map[string]*redisstate.Store // by namespace
	stored map[string]redisstate.Digest // the digests of the payloads that this process has stored recently, by id
}

func newStorage(o Options) *storage {
	return &storage{options: o, stores: make(map[string]*redisstate.Store), stored: make(map[string]redisstate.Digest)}
}

// storeOf returns the store of a namespace. It is not always the plugin's own: a worker of another
// Temporal namespace may have written the payload.
func (s *storage) storeOf(ctx context.Context, namespace string) (*redisstate.Store, error) {
	conn, options, err := s.options.Connect(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if store := s.stores[namespace]; store != nil {
		return store, nil
	}
	// The other options, such as compression and encryption, are the same as for configs.
	options.Namespace = namespace
	options.TTL = s.options.TTL
	options.FixedTTL = false
	options.MaxConfigBytes = maxBytes
	options.Source = nil
	options.Codec = nil
	if options.Compression == "" && !hasKey(options) {
		// Compress by default only without encryption, because the compressed size of a secret can reveal its content.
		options.Compression = redisstate.CompressionZstd
	}
	store, err := redisstate.NewStore(conn.Client(), options)
	if err != nil {
		return nil, fmt.Errorf("worker: %w", err)
	}
	*private.Of(store).MinTTL = s.options.TTL
	s.stores[namespace] = store
	return store, nil
}

// write writes a payload to Redis, unless Redis has it already.
func (s *storage) write(ctx context.Context, namespace string, raw []byte) (claim map[string]string, err error) {
	store, err := s.storeOf(ctx, namespace)
	if err != nil {
		return nil, err
	}
	key := redisstate.Key{ID: idOf(raw)}
	key.Digest = s.storedDigest(key.ID)
	if key.Digest != "" {
		if fresh := s.isFresh(ctx, store, key); fresh {
			return claimOf(namespace, key), nil
		}
	}
	refs, err := store.Set(ctx, redisstate.Entry{ID: key.ID, Value: binary(raw)})
	if err != nil {
		return nil, err
	}
	if master := s.options.Memory(); master != nil {
		master.Wrote(len(raw))
	}
	key = refs[0].Key()
	s.remember(key)
	return claimOf(namespace, key), nil
}

// read returns the bytes of a payload in Redis.
func (s *storage) read(ctx context.Context, claim map[string]string) ([]byte, error) {
	store, err := s.storeOf(ctx, claim[claimNamespace])
	if err != nil {
		return nil, err
	}
	key := redisstate.Key{ID: claim[claimID], Digest: redisstate.Digest(claim[claimDigest])}
	raw, _, err := redisstate.For[[]byte](store).Get(ctx, key) // decodes the stored JSON string from base64
	if errors.Is(err, redisstate.ErrNotFound) {
		return nil, fmt.Errorf("worker: the payload %s is not in Redis any more, and history has only its id: "+
			"restore Redis' data, and raise ExternalPayloads.TTL (%s) if it expired: %w", key.ID, s.options.TTL, err)
	}
	if err != nil {
		return nil, fmt.Errorf("worker: read a payload from Redis: %w", err)
	}
	return *raw, nil
}

// isInRedis reports whether this or another process has stored the payload. Storing it again takes no memory.
func (s *storage) isInRedis(ctx context.Context, conn *redisstate.Conn, namespace string, payload *commonpb.Payload) bool {
	raw, err := encode(payload)
	if err != nil {
		return false
	}
	id := idOf(raw)
	if s.storedDigest(id) != "" {
		return true
	}
	store, err := s.storeOf(ctx, namespace)
	if err != nil {
		return false
	}
	ctx, done := whileAvailable(telemetry.OfPlugin(ctx), conn, firstTryTimeout)
	defer done()
	_, err = store.TTL(ctx, redisstate.ID(id))
	return err == nil
}

// acceptsWrites reports whether the master of a payload's key responds to a small write, which at most extends the key's TTL.
func (s *storage) acceptsWrites(ctx context.Context, conn *redisstate.Conn, namespace string, raw []byte) bool {
	space, err := keys.NewSpace(namespace, "")
	if err != nil {
		return false
	}
	return conn.Client().Do(telemetry.OfPlugin(ctx), "pexpire", space.Config(idOf(raw)), s.options.TTL.Milliseconds(), "gt").Err() == nil
}

// isFresh reports whether Redis has a payload with nearly all of its TTL left. It has to query Redis, which may have
// lost its data since this process stored the payload.
func (s *storage) isFresh(ctx context.Context, store *redisstate.Store, key redisstate.Key) bool {
	left, err := store.TTL(ctx, key)
	return err == nil && left > s.options.TTL-s.options.TTL/100
}

func (s *storage) storedDigest(id string) redisstate.Digest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stored[id]
}

// maxRemembered bounds storage.stored, to about a megabyte.
const maxRemembered = 4096

func (s *storage) remember(key redisstate.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.stored) >= maxRemembered {
		clear(s.stored)
	}
	s.stored[key.ID] = key.Digest
}

// close closes the stores, but not the connection.
func (s *storage) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, store := range s.stores {
		errs = append(errs, store.Close())
	}
	return errors.Join(errs...)
}

func encode(payload *commonpb.Payload) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(payload)
}

func idOf(raw []byte) string {
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:])
}

// binary is stored as a JSON string in base64. A store would treat a plain []byte as JSON text.
type binary []byte

func claimOf(namespace string, key redisstate.Key) map[string]string {
	return map[string]string{claimID: key.ID, claimDigest: string(key.Digest), claimNamespace: namespace}
}

// hasKey reports whether the options have an encryption key. The entry "none" alone is no key.
func hasKey(o redisstate.Options) bool {
	return o.Keys != nil && !slices.Equal(o.Keys.IDs(), []string{envelope.NoKey.ID})
}
