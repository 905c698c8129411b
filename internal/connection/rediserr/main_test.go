package rediserr_test

import (
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func newClient(t *testing.T, addr string) *redis.Client {
	t.Helper()
	return newClientWithPool(t, addr, 10)
}

func newClientWithPool(t *testing.T, addr string, poolSize int) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{
		Addr: addr, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true,
		DialTimeout: time.Minute, ReadTimeout: time.Minute, PoolSize: poolSize, PoolTimeout: 50 * time.Millisecond,
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// replier returns a function that gives the error which go-redis makes of an error reply.
func replier(t *testing.T) func(reply string) error {
	t.Helper()
	server := miniredis.RunT(t)
	client := newClient(t, server.Addr())
	if err := client.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	return func(reply string) error {
		t.Helper()
		server.SetError(reply)
		err := client.Get(t.Context(), "k").Err()
		code := strings.Fields(reply)[0]
		if err == nil || !strings.Contains(err.Error(), code) {
			t.Fatalf("%s: got %v from the client; want that reply", reply, err)
		}
		return err
	}
}
