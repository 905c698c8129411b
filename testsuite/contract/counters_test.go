package contract

import "testing"

func TestCounters_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	Counters(t, func(tb testing.TB) CountersBackend { return CountersOnRedis(tb, embedded(tb)) })
}
