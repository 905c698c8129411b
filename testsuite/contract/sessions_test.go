package contract

import "testing"

func TestSessions_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	Sessions(t, func(tb testing.TB) SessionsBackend { return SessionsOnRedis(tb, embedded(tb)) })
}
