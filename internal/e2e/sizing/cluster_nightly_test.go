//go:build integration && nightly

package sizing

import (
	"context"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

func TestScaling_of_events_on_a_Cluster(t *testing.T) {
	m := newMeter(t)
	hub, err := m.plugin.Subscriber(t.Context())
	must(t, err)
	events, err := hub.Read(t.Context(), m.runOrder(order{Activities: activitiesPerWorkflow}), 0, 0)
	must(t, err)

	one, six := startMasters(t, 1), startMasters(t, 6)
	var alone, plain, sharded float64
	for range 5 { // in turns, because the speed of a machine varies
		alone += secondsPerMaster(t, one, events, false)
		plain += secondsPerMaster(t, six, events, false)
		sharded += secondsPerMaster(t, six, events, true)
	}
	t.Logf("six masters cut the processor time of each by %.1f times, and by %.1f times with ShardedEvents", alone/plain, alone/sharded)
	if sharded >= plain {
		t.Error("docs/scaling.md says that ShardedEvents lowers the load")
	}
}

// startMasters returns the masters of a Cluster without replicas.
func startMasters(t *testing.T, n int) (masters []*redis.Client) {
	const slots = 16384
	for i := range n {
		server := redistest.Start(t, redistest.WithConfig("cluster-enabled", "yes"))
		master := server.Client(t)
		must(t, master.ClusterAddSlotsRange(t.Context(), i*slots/n, (i+1)*slots/n-1).Err())
		for _, earlier := range masters {
			must(t, earlier.Do(t.Context(), "cluster", "meet", "127.0.0.1", server.Port()).Err())
		}
		masters = append(masters, master)
	}
	isDown := func(master *redis.Client) bool {
		return !strings.Contains(master.ClusterInfo(t.Context()).Val(), "cluster_state:ok")
	}
	testinfra.Eventually(t, "the Cluster serves", func() bool { return !slices.ContainsFunc(masters, isDown) })
	return masters
}

// secondsPerMaster publishes copies of a workflow's events, and returns the mean processor time of the masters. Each event
// has a round trip of its own, as in a large fleet, where a worker seldom has two events to send.
func secondsPerMaster(t *testing.T, masters []*redis.Client, events []notifier.Event, isSharded bool) float64 {
	const copies = 60
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{masters[0].Options().Addr}})
	defer cluster.Close()
	publisher, err := notifier.NewPublisher(cluster, notifier.PublisherOptions{Sharded: isSharded, Logger: quiet, Registerer: prometheus.NewRegistry()})
	must(t, err)
	defer func() { _ = publisher.Close(context.Background()) }()
	total := func() (seconds float64) {
		for _, master := range masters {
			seconds += loadOf(t, master).processorSeconds
		}
		return seconds
	}

	before := total()
	for range copies {
		id := uuid.New().String()
		for _, ev := range events {
			ev.WorkflowID, ev.Previous = id, ""
			must(t, publisher.Publish(ev))
			must(t, publisher.Flush(t.Context()))
		}
	}
	return (total() - before) / float64(len(masters))
}
