package health

import (
	"context"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// fakeMaster accepts all commands, except for writes of other keys than the usual one of the probes.
type fakeMaster struct {
	usualKey  string
	rejection error // may be nil
}

func (m fakeMaster) reply(_ context.Context, cmd redis.Cmder, _ redis.ProcessHook) error {
	if cmd.Name() == "set" && cmd.Args()[1] != m.usualKey {
		return m.rejection
	}
	return nil
}

// clusterWithSickMaster returns the client of a Cluster in which a master rejects writes. It has only the slot of {b}.
func clusterWithSickMaster(t *testing.T, reply replyError) (*redis.ClusterClient, Options) {
	o := testOptions(t)
	o.Host = true
	healthy, sick := []redis.ClusterNode{{Addr: silentServer(t)}}, []redis.ClusterNode{{Addr: silentServer(t)}}
	client := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
		return []redis.ClusterSlot{{End: 3299, Nodes: healthy}, {Start: 3300, End: 3300, Nodes: sick}, {Start: 3301, End: 16383, Nodes: healthy}}, nil
	}})
	t.Cleanup(func() { _ = client.Close() })
	client.OnNewNode(func(node *redis.Client) {
		master := fakeMaster{usualKey: o.Space.Health(0)}
		if strings.HasSuffix(sick[0].Addr, node.Options().Addr) { // go-redis drops a loopback host
			master.rejection = reply
		}
		node.AddHook(redistest.OnCommand(master.reply))
	})
	return client, o
}

func TestProbe_writes_to_each_master_only_after_a_failure(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		reply        replyError
		before, want rediserr.Reason
	}{
		"no failure":                    {reply: "OOM full"},
		"a full master":                 {reply: "OOM full", before: rediserr.ReasonOOM, want: rediserr.ReasonOOM},
		"an unknown reply":              {reply: "ERR quota", before: rediserr.ReasonOOM, want: rediserr.ReasonRefused},
		"a slot that moves":             {reply: "ASK 1 127.0.0.1:1", before: rediserr.ReasonOOM},
		"an ACL rule for the usual key": {reply: "NOPERM no access", before: rediserr.ReasonOOM},
	} {
		client, o := clusterWithSickMaster(t, test.reply)
		p := newTestProber(t, client, o)
		p.status = func() Status { return Status{Reason: test.before} }
		got := p.probeCluster(t.Context(), client)
		if !got.usable || rediserr.ReasonOf(got.err) != test.want || got.onlyPinged != (test.before == rediserr.ReasonNone) {
			t.Errorf("%s: got %+v; want a usable Cluster with the reason %q", name, got, test.want)
		}
	}
}

func TestUnknownReply_of_one_master_to_all_writes_is_an_outage(t *testing.T) {
	t.Parallel()
	client, o := clusterWithSickMaster(t, "ERR quota")
	defer ClassifyUnknownReplies(client, New(client, o), o)()
	if err := client.Set(t.Context(), o.Space.Config("c")+"{b}", "", probeTTL).Err(); rediserr.Classify(t.Context(), err) != rediserr.Unavailable {
		t.Errorf("got %v; want a transient error", err)
	}
}
