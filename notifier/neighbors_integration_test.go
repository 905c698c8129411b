//go:build integration

package notifier

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// deployment is one of several users of a Redis server.
type deployment struct {
	client    redis.UniversalClient
	namespace string
	prefix    string // neighbors have the same, so that they share their channels only with each other
	sharded   bool
}

func (d deployment) publisher(t *testing.T) *BackgroundPublisher {
	t.Helper()
	return openPublisher(t, d.client, PublisherOptions{Namespace: d.namespace, ChannelPrefix: d.prefix, Sharded: d.sharded})
}

func (d deployment) hub(t *testing.T, checkEvery time.Duration) *Hub {
	t.Helper()
	return openHub(t, d.client, SubscriberOptions{Namespace: d.namespace, ChannelPrefix: d.prefix, Sharded: d.sharded, CheckEvery: checkEvery})
}

func (d deployment) keys(t *testing.T, workflowID string) keys.Events {
	t.Helper()
	space, err := keys.NewSpace(d.namespace, d.prefix)
	must(t, err)
	return space.Events(workflowID)
}

// continueAfter makes the next event of a workflow follow an id.
func (d deployment) continueAfter(t *testing.T, workflowID string, id int64) {
	t.Helper()
	must(t, d.client.Set(t.Context(), d.keys(t, workflowID).Seq, id, time.Hour).Err())
}

func clientWith(t *testing.T, server *redistest.Server, change func(*redis.Options)) *redis.Client {
	t.Helper()
	options := server.Options()
	change(options)
	client := redis.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func inDatabase(t *testing.T, server *redistest.Server, number int) *redis.Client {
	t.Helper()
	return clientWith(t, server, func(o *redis.Options) { o.DB = number })
}

// behindProxy returns a client whose connections have selected a database before the client gets them.
func behindProxy(t *testing.T, server *redistest.Server, number int) *redis.Client {
	t.Helper()
	return clientWith(t, server, func(o *redis.Options) { o.Dialer = redistest.DialInDatabase(number) })
}

// hidingOptions is a program's wrapper of a client.
type hidingOptions struct{ redis.UniversalClient }

// besideNeighbors runs a parallel test for each way in which two deployments can share a Redis.
func besideNeighbors(t *testing.T, withSharded bool, test func(t *testing.T, ours, theirs deployment)) {
	t.Helper()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{redistest.SharedCluster(t).Nodes()[0].Addr()}, ContextTimeoutEnabled: true,
	})
	t.Cleanup(func() { _ = cluster.Close() })
	server := redistest.Shared(t)
	first, second := inDatabase(t, server, 0), inDatabase(t, server, 1)
	for name, pair := range map[string][2]deployment{
		"another namespace":            {{client: first}, {client: first, namespace: ":other"}},
		"another database":             {{client: first}, {client: second}},
		"ours behind a proxy":          {{client: behindProxy(t, server, 1)}, {client: first}},
		"theirs behind a proxy":        {{client: first}, {client: behindProxy(t, server, 1)}},
		"wrapped, in another database": {{client: hidingOptions{first}}, {client: hidingOptions{second}}},
		"a wrapped client":             {{client: hidingOptions{first}}, {client: first, namespace: ":other"}},
		"a Cluster":                    {{client: cluster}, {client: cluster, namespace: ":other"}},
		"a Cluster, sharded events":    {{client: cluster, sharded: true}, {client: cluster, sharded: true, namespace: ":other"}},
	} {
		if pair[0].sharded && !withSharded {
			continue
		}
		id := rand.Text()
		for i := range pair {
			pair[i].namespace, pair[i].prefix = id+pair[i].namespace, id
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, pair[0], pair[1])
		})
	}
}

func appendRunning(t *testing.T, p *BackgroundPublisher, workflowID, task string) (id int64) {
	t.Helper()
	id, err := p.Append(t.Context(), status(workflowID, task, 1, StatusRunning))
	must(t, err)
	return id
}

func TestSubscription_ignores_a_neighbors_event_with_the_next_id(t *testing.T) {
	t.Parallel()
	besideNeighbors(t, true, func(t *testing.T, ours, theirs deployment) {
		p := ours.publisher(t)
		theirs.continueAfter(t, "w", appendRunning(t, p, "w", "first"))
		s := mustSubscribe(t, ours.hub(t, time.Hour), "w")
		expect(t, receive(t, s, 1), []string{"first RUNNING"})

		appendRunning(t, theirs.publisher(t), "w", "theirs")
		appendRunning(t, p, "w", "second")

		expect(t, receive(t, s, 1), []string{"second RUNNING"})
	})
}

// A message with a much higher id would look like the sign of missed events.
func TestSubscription_reads_no_log_for_a_neighbors_events(t *testing.T) {
	t.Parallel()
	server, id := redistest.Shared(t), rand.Text()
	in := func(client *redis.Client) deployment { return deployment{client: client, namespace: id, prefix: id} }
	p, theirs, subscribing := in(inDatabase(t, server, 0)).publisher(t), in(inDatabase(t, server, 1)), inDatabase(t, server, 0)
	reads := countRoundTrips(subscribing)
	theirs.continueAfter(t, "w", appendRunning(t, p, "w", "first")+1000)
	s := mustSubscribe(t, in(subscribing).hub(t, time.Hour), "w")
	receive(t, s, 1)
	before := reads.Load()

	appendRunning(t, theirs.publisher(t), "w", "theirs")
	appendRunning(t, p, "w", "second")

	expect(t, receive(t, s, 1), []string{"second RUNNING"})
	if got := reads.Load() - before; got != 0 {
		t.Errorf("got %d round trips; want none", got)
	}
}

// Each message would postpone the periodic check, which alone finds that a log is gone.
func TestSubscription_notices_a_lost_log_while_a_neighbor_publishes(t *testing.T) {
	t.Parallel()
	besideNeighbors(t, true, func(t *testing.T, ours, theirs deployment) {
		appendRunning(t, ours.publisher(t), "w", "first")
		theirs.continueAfter(t, "w", 1)
		ctx, stop := context.WithCancel(t.Context())
		var publishing sync.WaitGroup
		defer publishing.Wait()
		defer stop()
		p := theirs.publisher(t)
		publishing.Go(func() {
			for every := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-every {
				_, _ = p.Append(ctx, status("w", "theirs", 1, StatusRunning))
			}
		})
		s := mustSubscribe(t, ours.hub(t, 500*time.Millisecond), "w")
		receive(t, s, 1)

		k := ours.keys(t, "w")
		must(t, ours.client.Del(ctx, k.Seq, k.Epoch, k.Log, k.Snapshot, k.Details).Err())

		expect(t, receive(t, s, 1), []string{"gap " + GapRestarted})
	})
}

func TestSubscribeAll_follows_no_workflow_of_a_neighbor(t *testing.T) {
	t.Parallel()
	besideNeighbors(t, false, func(t *testing.T, ours, theirs deployment) {
		all, err := ours.hub(t, time.Hour).SubscribeAll(t.Context())
		must(t, err)

		p := theirs.publisher(t)
		for n := range 20 {
			appendRunning(t, p, fmt.Sprint("theirs-", n), "")
		}
		appendRunning(t, ours.publisher(t), "ours", "")

		if ev := nextOfAll(t, all); ev.WorkflowID != "ours" {
			t.Errorf("got %+v; want our event", ev)
		}
		all.Close()
		for range all.Events() { // all.workflows may be read once the channel is closed
		}
		if len(all.workflows) != 1 {
			t.Errorf("the subscription has followed %d workflow ids; want one", len(all.workflows))
		}
	})
}

func TestOverview_neither_lists_nor_measures_a_neighbors_late_event(t *testing.T) {
	t.Parallel()
	besideNeighbors(t, false, func(t *testing.T, ours, theirs deployment) {
		f := &overviewTest{t: t, publisher: ours.publisher(t), hub: ours.hub(t, time.Hour)}
		f.publish("w", begins)
		last, err := ours.client.Get(t.Context(), ours.keys(t, "w").Seq).Int64()
		must(t, err)
		theirs.continueAfter(t, "w", last)
		o := f.open(OverviewOptions{})

		late := charges
		late.WorkflowID, late.TaskID, late.Time = "w", "theirs", time.Now().Add(-time.Hour)
		_, err = theirs.publisher(t).Append(t.Context(), late)
		must(t, err)
		f.publish("w", charges)

		f.waitFor(o, map[string]string{"w": "RUNNING charge"})
		if _, sum := f.latencies(); sum >= time.Hour {
			t.Errorf("got latencies with a sum of %v; want none of the neighbor's", sum)
		}
	})
}

// The hubs check no log, so only messages deliver the events.
func TestSubscription_gets_the_messages_of_each_kind_of_client_of_its_deployment(t *testing.T) {
	t.Parallel()
	server := redistest.Shared(t)
	plain := inDatabase(t, server, 3)
	clients := map[string]redis.UniversalClient{
		"plain":   plain,
		"wrapped": hidingOptions{plain},
		"proxied": behindProxy(t, server, 3),
		"selecting": clientWith(t, server, func(o *redis.Options) {
			o.OnConnect = func(ctx context.Context, conn *redis.Conn) error { return conn.Select(ctx, 3).Err() }
		}),
	}
	id := rand.Text()
	var subscriptions []*Subscription
	for _, client := range clients {
		subscriptions = append(subscriptions, mustSubscribe(t, deployment{client: client, namespace: id, prefix: id}.hub(t, time.Hour), "w"))
	}
	for name, client := range clients {
		appendRunning(t, deployment{client: client, namespace: id, prefix: id}.publisher(t), "w", name)
		for _, s := range subscriptions {
			expect(t, receive(t, s, 1), []string{name + " RUNNING"})
		}
	}
}
