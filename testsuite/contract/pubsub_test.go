package contract

import "testing"

func TestPubSub_on_embedded_Redis(t *testing.T) {
	t.Parallel()
	PubSub(t, func(tb testing.TB) PubSubBackend {
		const sharded = false
		connect := embedded(tb)
		return PubSubOnRedis(tb, connect(tb), sharded)
	})
}
