package doctor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	miniserver "github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/sentinel"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// cannedReplies has a text for each command, such as INFO. A text that starts with a minus is an error.
type cannedReplies map[string]string

const deniedReply = "-NOPERM this user has no permissions to run this command"

// master returns a server that gives these replies, and OK to other commands.
func (replies cannedReplies) master(t *testing.T) checkedMaster {
	t.Helper()
	s := miniredis.RunT(t)
	s.Server().SetPreHook(func(peer *miniserver.Peer, command string, _ ...string) (isHandled bool) {
		if command == "HELLO" {
			return false
		}
		if text, isError := strings.CutPrefix(replies[command], "-"); isError {
			peer.WriteError(text)
		} else {
			peer.WriteBulk(cmp.Or(text, "OK"))
		}
		return true
	})
	client := redis.NewClient(&redis.Options{Addr: s.Addr(), Protocol: 2, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	return checkedMaster{client: client, deployment: "configs", name: "configs", key: "key"}
}

// wantOnlyFindings compares the start of each finding, in the form "status check: text".
func wantOnlyFindings(t *testing.T, name string, d *doctorCommand, want ...string) {
	t.Helper()
	var got []string
	for _, f := range d.findings {
		got = append(got, fmt.Sprintf("%s %s: %s", f.Status, f.Check, f.Text))
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("%s: got %q; want %q", name, got, want)
	}
}

func replicationInfo(lines ...string) string {
	return "# Replication\r\n" + strings.Join(lines, "\r\n")
}

func TestDoctor_counts_the_replicas_that_could_take_over(t *testing.T) {
	t.Parallel()
	const one, two, minimum = "connected_slaves:1", "connected_slaves:2", "min_slaves_good_slaves:1"
	const online, syncing = "ip=127.0.0.1,state=online,lag=0", "ip=127.0.0.1,state=wait_bgsave,lag=0"
	for name, test := range map[string]struct {
		info       string
		isOptional bool
		want       []string
	}{
		"one in sync":             {info: replicationInfo(one, "slave0:"+online), want: []string{"ok replicas: 1 connected"}},
		"one in its first sync":   {info: replicationInfo(one, "slave0:"+syncing), want: []string{"warn replicas: no replica"}},
		"the second is in sync":   {info: replicationInfo(two, "slave0:"+syncing, "slave1:"+online), want: []string{"ok replicas: 1 connected"}},
		"two with a minimum":      {info: replicationInfo(two, minimum), want: []string{"ok replicas: 2 connected"}},
		"one with a minimum":      {info: replicationInfo(one, minimum), want: []string{"warn replicas: min-replicas-to-write needs two"}},
		"INFO is denied":          {info: deniedReply, want: []string{"warn unknown: not checked: whether replicas"}},
		"none is needed":          {info: replicationInfo("connected_slaves:0"), isOptional: true},
		"none is needed, no INFO": {info: deniedReply, isOptional: true},
	} {
		d := new(doctorCommand)
		checkReplicas(t.Context(), d, cannedReplies{"INFO": test.info}.master(t), !test.isOptional)
		wantOnlyFindings(t, name, d, test.want...)
	}
}

func TestDoctor_reads_missing_replicas_and_open_slots_from_the_nodes_of_a_Cluster(t *testing.T) {
	t.Parallel()
	const noReplica, noOpenSlot = "warn replicas: no replica", "ok slots: none is open"
	for name, test := range map[string]struct {
		ownSlots, otherRole, otherSlots string
		want                            []string
	}{
		"no replicas on purpose":      {otherRole: "master -", want: []string{noOpenSlot}},
		"its replica is down":         {otherRole: "slave,fail A", want: []string{noReplica, noOpenSlot}},
		"another's replica is down":   {otherRole: "slave,fail C", want: []string{noOpenSlot}},
		"a replaced master is down":   {otherRole: "master,fail -", want: []string{noReplica, noOpenSlot}},
		"a replaced master is silent": {otherRole: "master,fail? -", want: []string{noReplica, noOpenSlot}},
		"a master with slots is down": {otherRole: "master,fail -", otherSlots: "10-20", want: []string{noOpenSlot}},
		"a slot leaves": {
			ownSlots: "[7->-B]", otherRole: "master -", want: []string{"warn slots: slot 7 is open, with the source a:1 and the target b:1"},
		},
		"a slot arrives": {
			ownSlots: "[17-<-B]", otherRole: "master -", want: []string{"warn slots: slot 17 is open, with the source b:1 and the target a:1"},
		},
	} {
		const format = "B b:1@2 %s 0 0 1 connected %s\nA a:1@2 myself,master - 0 0 1 connected 0-9 %s\n\n"
		nodes := fmt.Sprintf(format, test.otherRole, test.otherSlots, test.ownSlots)
		d := new(doctorCommand)
		checkShard(t.Context(), d, cannedReplies{"CLUSTER": nodes, "INFO": replicationInfo("connected_slaves:0")}.master(t))
		wantOnlyFindings(t, name, d, test.want...)
	}
}

func TestDoctor_reports_the_quorum_of_each_sentinel(t *testing.T) {
	t.Parallel()
	denial := cannedReplies{"PING": deniedReply}.master(t).client.Ping(t.Context()).Err()
	d := new(doctorCommand)
	checkQuorum(d, "configs", []sentinel.Quorum{
		{Sentinel: "a", Reached: 2, Needed: 2}, {Sentinel: "b", Reached: 1, Needed: 2}, {Sentinel: "c", Err: io.EOF},
		{Sentinel: "d", Err: denial}, {Sentinel: "e", Err: denial}, // these share a finding
	})
	wantOnlyFindings(t, "five sentinels", d, "ok quorum: sentinel a", "warn quorum: sentinel b has no quorum: it reaches 1 of the 2",
		"warn unknown: not checked: the quorum of sentinel c", "warn unknown: not checked: the quorum of the sentinels; their user needs")
}

func TestDoctor_says_what_it_could_not_check(t *testing.T) {
	t.Parallel()
	commands := func(ctx context.Context, d *doctorCommand, m checkedMaster) {
		checkCommands(ctx, d, m, []call{"set KEY 1"})
	}
	failover := func(ctx context.Context, d *doctorCommand, m checkedMaster) { checkProxiedFailover(ctx, d, m, 2) }
	const withFile, withoutFile = "# Persistence\r\naof_enabled:1", "# Persistence\r\naof_enabled:0"
	for name, test := range map[string]struct {
		check   func(context.Context, *doctorCommand, checkedMaster)
		replies cannedReplies
		want    string // "": it has checked everything that matters
	}{
		"a write succeeds":        {check: commands},
		"a write is denied":       {check: commands, replies: cannedReplies{"SET": deniedReply}},
		"a write gets an error":   {check: commands, replies: cannedReplies{"SET": "-TRYAGAIN later"}, want: "whether it accepts writes"},
		"CONFIG is gone":          {check: failover, replies: cannedReplies{"CONFIG": "-ERR unknown command 'config'"}},
		"CONFIG is denied":        {check: failover, replies: cannedReplies{"CONFIG": deniedReply}, want: "min-replicas-to-write"},
		"CLUSTER NODES is denied": {check: checkShard, replies: cannedReplies{"CLUSTER": deniedReply}, want: "open slots"},
		"no append-only file":     {check: checkDefaultUser, replies: cannedReplies{"INFO": withoutFile, "EVAL": "0"}},
		"INFO is denied":          {check: checkDefaultUser, replies: cannedReplies{"INFO": deniedReply, "EVAL": "0"}, want: "whether the permissions"},
		"ACL would be denied":     {check: checkDefaultUser, replies: cannedReplies{"INFO": withFile, "EVAL": "0"}, want: "whether the permissions"},
		"ACL gets an error": {
			check: checkDefaultUser, replies: cannedReplies{"INFO": withFile, "EVAL": "1", "ACL": "-ERR no"}, want: "whether the permissions",
		},
	} {
		d := new(doctorCommand)
		test.check(t.Context(), d, test.replies.master(t))
		reported := fmt.Sprintf("%+v", d)
		if strings.Contains(reported, "not checked: "+test.want) != (test.want != "") {
			t.Errorf("%s: got %s; want as not checked: %q", name, reported, test.want)
		}
	}
}

func TestDoctor_writes_a_key_of_the_master_that_it_checks(t *testing.T) {
	t.Parallel()
	space, err := keys.NewSpace("test", "")
	testinfra.Must(t, err)
	small, large := cannedReplies{}.master(t).client, cannedReplies{}.master(t).client
	slotsErr := io.EOF
	cluster := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
		return []redis.ClusterSlot{
			{Start: 15490, End: 15499, Nodes: []redis.ClusterNode{{Addr: small.Options().Addr}}},
			{Start: 0, End: 15489, Nodes: []redis.ClusterNode{{Addr: large.Options().Addr}}},
			{Start: 15500, End: 16383, Nodes: []redis.ClusterNode{{Addr: large.Options().Addr}}},
		}, slotsErr
	}})
	t.Cleanup(func() { _ = cluster.Close() })
	if key := keyOn(t.Context(), cluster, small, space); !strings.HasPrefix(key, "test:") {
		t.Errorf("while the slots are unknown: got %q; want any key of the namespace", key)
	}

	slotsErr = nil
	master, err := cluster.MasterForKey(t.Context(), "a") // slot 15495
	testinfra.Must(t, err)
	if owner, err := cluster.MasterForKey(t.Context(), keyOn(t.Context(), cluster, master, space)); owner != master {
		t.Errorf("got a key of %v, %v; want one of %v", owner, err, master)
	}
}
