package notifier

import (
	"errors"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// toleratedDelay is far below the default timeouts.
const toleratedDelay = 300 * time.Millisecond

func TestTimeout_ends_a_round_trip_before_a_slow_Redis_responds(t *testing.T) {
	t.Parallel()
	proxy := faultproxy.Start(t, mini.Start(t).Addr())
	client := through(t, proxy, nil)
	proxy.Delay(toleratedDelay / 3)
	defer proxy.Heal()
	_, err := openHub(t, client, SubscriberOptions{Timeout: 50 * time.Millisecond}).States(t.Context(), "w")
	if !errors.Is(err, ErrUnavailable) {
		t.Errorf("subscriber: got %v; want ErrUnavailable", err)
	}
	publisher := openPublisher(t, client, PublisherOptions{Timeout: 50 * time.Millisecond, DrainTimeout: time.Millisecond})
	if _, err := publisher.Append(t.Context(), final("w", "", StatusSuccess)); !errors.Is(err, ErrUnavailable) {
		t.Errorf("publisher: got %v; want ErrUnavailable", err)
	}
}

func TestProbeEvery_sets_how_long_a_connection_may_be_silent(t *testing.T) {
	t.Parallel()
	proxy := faultproxy.Start(t, mini.Start(t).Addr())
	hub := openHub(t, through(t, proxy, nil), SubscriberOptions{ProbeEvery: 50 * time.Millisecond})
	mustSubscribe(t, hub, "w")
	proxy.Delay(toleratedDelay)
	defer proxy.Heal()
	testinfra.Eventually(t, "the connection counts as lost", func() bool { return !hub.Connected() })
}
