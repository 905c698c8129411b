package locking

import (
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
)

func TestHolder_names_the_process_in_the_list(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: miniredis.RunT(t).Addr(), ContextTimeoutEnabled: true})
	defer client.Close()
	m, err := New(client, Options{Namespace: testNamespace, Holder: "billing-7", Registerer: prometheus.NewRegistry()})
	must(t, err)
	defer m.Close(t.Context())
	_, err = m.Acquire(t.Context(), "a")
	must(t, err)
	if held, err := m.List(t.Context()); len(held) != 1 || held[0].Holder != "billing-7" {
		t.Errorf("got %+v, %v; want the holder billing-7", held, err)
	}
}
