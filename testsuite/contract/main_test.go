package contract

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestMain(m *testing.M) { leak.Main(m) }

// embedded starts an embedded Redis, and returns a function that connects to it.
func embedded(tb testing.TB) func(testing.TB) redis.UniversalClient {
	tb.Helper()
	server := mini.Start(tb)
	server.ClockTTL(true)
	return func(tb testing.TB) redis.UniversalClient {
		client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true})
		tb.Cleanup(func() { _ = client.Close() })
		return client
	}
}
