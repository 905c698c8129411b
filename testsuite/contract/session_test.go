package contract

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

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

func TestSessions_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	Sessions(t, func(tb testing.TB) SessionsBackend { return SessionsOnRedis(tb, embedded(tb)) })
}

func TestCounters_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	Counters(t, func(tb testing.TB) CountersBackend { return CountersOnRedis(tb, embedded(tb)) })
}
