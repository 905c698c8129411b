package health

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// rejectingMaster counts the writes, and rejects the commands that it has an error for.
func rejectingMaster(errs map[string]error, writes *atomic.Int64) redistest.OnCommand {
	return func(_ context.Context, cmd redis.Cmder, _ redis.ProcessHook) error {
		if cmd.Name() == "set" {
			writes.Add(1)
		}
		return errs[cmd.Name()]
	}
}

func TestProbe_of_a_Cluster_writes_again_only_if_it_has_found_no_failure_yet(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		errs       map[string]error
		want       rediserr.Reason
		wantWrites int64
	}{
		"no failure":      {wantWrites: 2},
		"PING fails":      {errs: map[string]error{"ping": io.EOF}, want: rediserr.ReasonConnection, wantWrites: 1},
		"the write fails": {errs: map[string]error{"set": replyError("OOM full")}, want: rediserr.ReasonOOM, wantWrites: 1},
	} {
		slots := []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: silentServer(t)}}}}
		client := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil }})
		t.Cleanup(func() { _ = client.Close() })
		var writes atomic.Int64
		client.OnNewNode(func(node *redis.Client) { node.AddHook(rejectingMaster(test.errs, &writes)) })

		p := newTestProber(t, client, testOptions(t))
		p.status = func() Status { return Status{Reason: rediserr.ReasonTimeout} }
		if got := p.probeCluster(t.Context(), client); rediserr.ReasonOf(got.err) != test.want || writes.Load() != test.wantWrites {
			t.Errorf("%s: got %+v after %d writes; want the reason %q after %d", name, got, writes.Load(), test.want, test.wantWrites)
		}
	}
}

func TestProbe_of_a_Cluster_names_the_unusable_masters(t *testing.T) {
	t.Parallel()
	// go-redis removes a loopback host from the addresses of ClusterSlots.
	probed, other := strings.TrimPrefix(silentServer(t), "127.0.0.1"), strings.TrimPrefix(silentServer(t), "127.0.0.1")
	slots := []redis.ClusterSlot{
		{End: 8191, Nodes: []redis.ClusterNode{{Addr: other}}},
		{Start: 8192, End: 16383, Nodes: []redis.ClusterNode{{Addr: probed}}},
	}
	dead := map[string]error{"ping": io.EOF, "set": io.EOF}
	full := map[string]error{"set": replyError("OOM full")}
	clusterDown := map[string]error{"set": replyError("CLUSTERDOWN The cluster is down")}
	for name, test := range map[string]struct {
		probed, other map[string]error
		want          string
	}{
		"no failure":                      {},
		"the key's master is dead":        {probed: dead, want: probed},
		"the key's master is full":        {probed: full, want: probed},
		"another master is dead":          {other: dead, want: other},
		"another master is full":          {other: full, want: other},
		"both are dead":                   {probed: dead, other: dead, want: min(probed, other) + "," + max(probed, other)},
		"a dead master stops the Cluster": {probed: clusterDown, other: dead, want: other},
		"a slot has no master":            {probed: clusterDown, other: clusterDown},
	} {
		client := redis.NewClusterClient(&redis.ClusterOptions{
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil }, MaxRedirects: -1,
		})
		t.Cleanup(func() { _ = client.Close() })
		errs := map[string]map[string]error{probed: test.probed, other: test.other}
		client.OnNewNode(func(node *redis.Client) { node.AddHook(rejectingMaster(errs[node.Options().Addr], new(atomic.Int64))) })

		p := newTestProber(t, client, testOptions(t))
		p.status = func() Status { return Status{Reason: rediserr.ReasonTimeout} }
		if got := p.probeCluster(t.Context(), client); got.failedMasters != test.want {
			t.Errorf("%s: got %+v; want the masters %q", name, got, test.want)
		}
	}
}

func TestProbes_and_their_spare_client_find_a_Cluster_whose_nodes_were_replaced(t *testing.T) {
	t.Parallel()
	seed := mini.Start(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{seed.Addr()}, NewClient: redisdial.NewClient})
	t.Cleanup(func() { _ = client.Close() })
	p, slow := newTestProber(t, client, testOptions(t)), newTestProber(t, client, testOptions(t))
	probeSucceeds := func() bool { return p.probe(t.Context()).err == nil }
	testinfra.Eventually(t, "a probe reaches the old node", probeSucceeds)
	slow.spare = newConnector(redisdial.Separate(client, setSpareOptions), slow.key)

	mini.ReplaceNode(t, seed, client)
	testinfra.Eventually(t, "a probe reaches the new node", probeSucceeds)
	testinfra.Eventually(t, "the spare client reaches the new node", func() bool {
		slow.connectSpare(timesOut)
		return slow.spare.last.Load().isBetterThan(timesOut)
	})
}

func TestProbes_leave_a_former_node_whose_address_responds_with_errors(t *testing.T) {
	t.Parallel()
	for _, reply := range []string{"WRONGPASS invalid username-password pair", "ERR shard is gone", "ERR This instance has cluster support disabled"} {
		old := mini.Start(t)
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{old.Addr()}, NewClient: redisdial.NewClient})
		t.Cleanup(func() { _ = client.Close() })
		p := newTestProber(t, client, testOptions(t))
		p.choose(t.Context()) // the probes' client knows only the old node

		mini.ReplaceNode(t, old, client)
		mini.Restart(t, old)
		old.SetError(reply)
		p.ownSince = p.ownSince.Add(-maxAgeWhileRejected)
		testinfra.Eventually(t, "a probe reaches the new node after "+reply, func() bool { return p.probe(t.Context()).err == nil })
	}
}
