package redisstate

import (
	"cmp"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestMain(m *testing.M) {
	seed.Rapid()
	leak.Main(m)
}

// testTimeout limits how long tests wait.
const testTimeout = 30 * time.Second

// noNearCache is the Options.NearCacheBytes with which every read goes to Redis.
const noNearCache = -1

// quiet returns options with a private registry and without logs.
func quiet() Options {
	return Options{Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()}
}

// newServer starts a Redis whose clock FastForward advances.
func newServer(t testing.TB) *miniredis.Miniredis {
	t.Helper()
	return mini.Start(t)
}

func newClient(t testing.TB, server *miniredis.Miniredis) *redis.Client {
	t.Helper()
	return newClientAt(t, server.Addr())
}

// newClientAt returns a client that does not retry commands.
func newClientAt(t testing.TB, addr string) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// unusedAddress returns an address on which nothing listens until the test ends.
func unusedAddress(t testing.TB) string {
	t.Helper()
	port, err := loopback.Port()
	must(t, err)
	t.Cleanup(func() { loopback.Release(port) })
	return loopback.Address(port)
}

// silentServer returns the address of a server that accepts connections and never responds.
func silentServer(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().String()
}

// newDeadClient returns a client without a server.
func newDeadClient(t testing.TB) *redis.Client {
	t.Helper()
	return newClientAt(t, unusedAddress(t))
}

func newStore(t testing.TB, client redis.UniversalClient, o Options) *Store {
	t.Helper()
	o.Registerer = cmp.Or(o.Registerer, quiet().Registerer)
	o.Logger = cmp.Or(o.Logger, quiet().Logger)
	store, err := NewStore(client, o)
	must(t, err)
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return store
}

// save saves entries and returns their references.
func save(t testing.TB, s *Store, entries ...Entry) []Ref {
	t.Helper()
	refs, err := s.Set(t.Context(), entries...)
	if err != nil {
		t.Errorf("got %v for saving; want nil", err)
		return make([]Ref, len(entries))
	}
	return refs
}

// unknownVersion returns the key of content that nobody has saved under the id.
func unknownVersion(id string) Key { return Key{ID: id, Digest: toDigest(envelope.Sum{})} }

// metricsOf returns the metrics of a registry.
func metricsOf(t testing.TB, registerer prometheus.Registerer) *telemetry.Metrics {
	t.Helper()
	tel, err := telemetry.New(telemetry.Config{Registerer: registerer})
	must(t, err)
	return tel.Metrics
}

// doc is a config.
type doc struct {
	Name string `json:"name"`
	N    int    `json:"n"`
}

// storedFormats returns options for different stored formats.
func storedFormats(tb testing.TB) map[string]Options {
	ring := ringWithIDs(tb, "k1")
	return map[string]Options{
		"plain":                    {},
		"compressed and encrypted": {Compression: CompressionZstd, Keys: ring, RequireEncryption: true},
	}
}
