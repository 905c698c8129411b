package contract

import (
	"context"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/notifier"
)

// PubSubPublisher has the methods of a publisher that the [PubSub] suite uses.
type PubSubPublisher interface {
	notifier.Publisher
	Flush(ctx context.Context) error
	Close(ctx context.Context) error
}

// PubSubSubscriber has the methods of a subscriber that the [PubSub] suite uses.
type PubSubSubscriber interface {
	notifier.Subscriber
	Close() error
}

// PubSubBackend is an empty store of events for one test.
type PubSubBackend struct {
	// OpenPublisher returns another publisher on the store, as another process would have, and
	// closes it at the end of the test. The backend adds other options, such as namespace and
	// telemetry.
	OpenPublisher func(tb testing.TB, opts notifier.PublisherOptions) PubSubPublisher
	// OpenSubscriber returns another subscriber on the store, and closes it at the end of the test.
	OpenSubscriber func(tb testing.TB, opts notifier.SubscriberOptions) PubSubSubscriber
	// Flush deletes all data, as FLUSHALL does.
	Flush func(tb testing.TB)
}

var pubSubCases = []testCase[PubSubBackend]{
	{"delivers all events in one order, also those before a close", deliversInOrder},
	{"starts with a snapshot of the tasks, without late events", startsWithSnapshot},
	{"delivers every event between the snapshot and live events", missesNothing},
	{"replays the log from its start and from a known event, and reports a gap if it was trimmed", replaysLog},
	{"reports a gap if the log was lost, for example by a flush", reportsLostLog},
	{"distinguishes workflow ids with any characters", keepsWorkflowsApart},
}

// PubSub tests that a pair of notifier's Publisher and Subscriber satisfies its contract: order, no
// duplicates, snapshot, replay, reported gaps. It calls open once for each test; the tests run in
// parallel.
//
// It does not test server or network failures.
func PubSub(t *testing.T, open func(tb testing.TB) PubSubBackend) {
	t.Helper()
	run(t, "PubSub", pubSubCases, open)
}

// PubSubOnRedis returns a backend that runs package notifier on Redis. sharded selects sharded
// channels, which need a Cluster. The servers may have other data.
func PubSubOnRedis(tb testing.TB, client redis.UniversalClient, sharded bool) PubSubBackend {
	tb.Helper()
	keys := newRedisKeys(tb, client)
	return PubSubBackend{
		OpenPublisher: func(tb testing.TB, o notifier.PublisherOptions) PubSubPublisher {
			tb.Helper()
			o.Namespace = keys.namespace
			o.ChannelPrefix = keys.namespace
			o.Sharded = sharded
			o.Registerer = prometheus.NewRegistry()
			o.Logger = slog.New(slog.DiscardHandler)
			p, err := notifier.NewPublisher(client, o)
			must(tb, err)
			tb.Cleanup(func() { _ = p.Close(context.Background()) })
			return p
		},
		OpenSubscriber: func(tb testing.TB, o notifier.SubscriberOptions) PubSubSubscriber {
			tb.Helper()
			o.Namespace = keys.namespace
			o.ChannelPrefix = keys.namespace
			o.Sharded = sharded
			o.Registerer = prometheus.NewRegistry()
			o.Logger = slog.New(slog.DiscardHandler)
			h, err := notifier.NewSubscriber(client, o)
			must(tb, err)
			closeAtEnd(tb, h)
			return h
		},
		Flush: keys.flush,
	}
}
