package redisstate

import (
	"bytes"
	"cmp"
	"log/slog"
	"net"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/stored/envelope"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

type sum = envelope.Sum

func TestMain(m *testing.M) {
	seed.Rapid()
	goleak.VerifyTestMain(m, leak.DeadDial())
}

// quiet returns options with a private registry and without logs.
func quiet() Options {
	return Options{Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()}
}

// newServer starts a Redis whose clock FastForward advances.
func newServer(t testing.TB) *miniredis.Miniredis {
	t.Helper()
	server := mini.Start(t)
	return server
}

func newClient(t testing.TB, server *miniredis.Miniredis) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// unusedAddress returns an address on which nothing listens until the test ends.
func unusedAddress(t testing.TB) string {
	t.Helper()
	port, err := loopback.Port()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { loopback.Release(port) })
	return loopback.Address(port)
}

// silentServer returns the address of a server that accepts connections and never answers.
func silentServer(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().String()
}

// newDeadClient returns a client without a server.
func newDeadClient(t testing.TB) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: unusedAddress(t), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func newStore(t testing.TB, client redis.UniversalClient, o Options) *Store {
	t.Helper()
	o.Registerer, o.Logger = cmp.Or(o.Registerer, quiet().Registerer), cmp.Or(o.Logger, quiet().Logger)
	store, err := NewStore(client, o)
	if err != nil {
		t.Fatal(err)
	}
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

// wantCount checks the number that a method returns: wantCount(t, 1)(s.Delete(...)).
func wantCount(t testing.TB, want int) func(n int, err error) {
	t.Helper()
	return func(n int, err error) {
		t.Helper()
		if n != want || err != nil {
			t.Errorf("got %d, %v; want %d", n, err, want)
		}
	}
}

// metricsOf returns the metrics of a registry.
func metricsOf(t testing.TB, registerer prometheus.Registerer) *telemetry.Metrics {
	t.Helper()
	tel, err := telemetry.New(telemetry.Config{Registerer: registerer})
	if err != nil {
		t.Fatal(err)
	}
	return tel.Metrics
}

// doc is a config.
type doc struct {
	Name string `json:"name"`
	N    int    `json:"n"`
}

// formats returns options for different stored formats.
func formats(tb testing.TB) map[string]Options {
	ring := ringOf(tb, EncryptionKey{ID: "k1", Key: bytes.Repeat([]byte("k"), 32)})
	return map[string]Options{
		"plain":                    {},
		"compressed and encrypted": {Compression: CompressionZstd, Keys: ring, RequireEncryption: true},
	}
}
