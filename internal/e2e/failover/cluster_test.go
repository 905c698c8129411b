//go:build integration && failover

package failover

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestCluster_with_a_restart_a_moved_slot_and_a_killed_master(t *testing.T) {
	c := newOperator(t).createCluster()
	l := startLoad(t, c.options(), c.options())

	c.follow("Restart a master", 1, "REPLICA="+c.nodes.replicaOf(c.nodes[0]).addr)
	c.nodes[0].restartAsReplica()
	l.awaitWork()

	move := c.openSlot("temporal-redis:default:active") // each workflow writes this key
	l.awaitWork()
	move.repair()
	l.awaitWork()

	c.nodes.wantNoDenials()
	c.nodes[2].Kill()
	l.finish()
}

func TestCluster_gains_and_loses_a_shard(t *testing.T) {
	c := newOperator(t).createCluster()
	l := startLoad(t, c.options(), c.options())
	stays := c.nodes[1]

	added := c.start(2, "Create a Cluster", 1)
	c.follow("Add a shard", 1, "NODE="+stays.addr, "NEW_MASTER="+added[0].addr, "NEW_REPLICA="+added[1].addr)
	stays.await("cluster_size:4", "cluster", "info")
	added[1].await("db0:keys=", "info")
	l.awaitWork()

	master, replica := c.nodes[0], c.nodes.replicaOf(c.nodes[0])
	c.follow("Remove a shard", 1, "NODE="+stays.addr, "OLD_MASTER="+master.addr, "OLD_REPLICAS="+replica.addr)
	stays.await("cluster_known_nodes:6", "cluster", "info")
	master.awaitExit()
	replica.awaitExit()
	l.finish()
}

func TestKeys_survive_a_move_into_a_Cluster_a_repair_and_a_restore(t *testing.T) {
	const keys = 300
	key := func(i int) string { return fmt.Sprintf("temporal-redis:{%d}:a name %d", i%30, i) }
	o := newOperator(t)
	wantKeys := func(c *cluster) {
		t.Helper()
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{c.nodes[0].addr}, Username: "worker", Password: o.passwords["worker"]})
		defer client.Close()
		for i := range keys {
			value, err := client.Get(t.Context(), key(i)).Int()
			if ttl := client.TTL(t.Context(), key(i)).Val(); err != nil || value != i || ttl <= 0 {
				t.Fatalf("%s: got %d, %v and the TTL %v; want %d and a TTL", key(i), value, err, ttl, i)
			}
		}
	}
	wantTotal := func(out string) {
		t.Helper()
		if !strings.Contains(out, fmt.Sprint(" ", keys, " keys in 3 ")) {
			t.Fatalf("got %s; want a total of %d keys", out, keys)
		}
	}
	restore := func() *cluster {
		t.Helper()
		c := o.createCluster()
		wantTotal(o.follow("Restore a Cluster", 1, "NODE="+c.nodes[0].addr, fmt.Sprint("PORT=", o.freePort())))
		wantKeys(c)
		must(t, os.RemoveAll(filepath.Join(o.dir, "backup")))
		return c
	}

	single := o.start(1, "Create a single server", 1)[0]
	for i := range keys {
		single.do("set", key(i), i, "ex", 3600)
	}
	o.follow("Move from one server into a Cluster", 1, "OLD=redis://"+single.addr)
	c := restore()

	for i, interrupt := range []func(slotMove){ // a slot has 10 keys
		func(m slotMove) { m.from.do("cluster", "setslot", m.slot, "stable") },
		func(m slotMove) { m.moveKeys(2) },
		func(m slotMove) { m.moveKeys(8) },
		func(m slotMove) { m.moveKeys(5); m.to.do("cluster", "setslot", m.slot, "stable") },
		func(m slotMove) {
			m.moveKeys(10)
			m.to.do("cluster", "setslot", m.slot, "node", m.to.do("cluster", "myid"))
		},
	} {
		move := c.openSlot(key(i))
		interrupt(move)
		move.repair()
		c.runWithFunctions(`until cluster check "$NODE"; do sleep 1; done`, "NODE="+move.to.addr)
		wantKeys(c)
	}

	wantTotal(o.follow("Back up a Cluster", 1, "NODE="+c.nodes[0].addr))
	restore()
}

// cluster is the Cluster of the runbook. The first three nodes start as masters.
type cluster struct {
	*operator
	nodes servers
}

func (o *operator) createCluster() *cluster {
	o.Helper()
	c := &cluster{operator: o, nodes: o.start(6, "Create a Cluster", 1)}
	o.follow("Create a Cluster", 2, "NODES="+c.nodes.join(" "))
	for _, replica := range c.nodes[3:] {
		replica.await("master_link_status:up", "info")
	}
	for _, node := range c.nodes {
		testinfra.Eventually(o, "all know the replicas", func() bool { return strings.Count(node.do("cluster", "nodes"), "slave ") == 3 })
	}
	return c
}

func (c *cluster) options() redisstate.Options {
	return redisstate.Options{URL: c.url("redis+cluster", "worker", c.nodes[:3].join(","))}
}

// slotMove is one step of a rebalance.
type slotMove struct {
	slot     string
	from, to *server
}

// openSlot starts to move the slot of a key.
func (c *cluster) openSlot(key string) slotMove {
	m := slotMove{slot: c.nodes[0].do("cluster", "keyslot", key), from: c.nodes.find("1", "exists", key)}
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(s *server) bool { return s == m.from })
	m.to = others.find("role:master", "info")
	m.to.do("cluster", "setslot", m.slot, "importing", m.from.do("cluster", "myid"))
	m.from.do("cluster", "setslot", m.slot, "migrating", m.to.do("cluster", "myid"))
	return m
}

func (m slotMove) moveKeys(maxKeys int) {
	o := m.from.o
	keys, err := m.from.admin.Do(o.Context(), "cluster", "getkeysinslot", m.slot, maxKeys).Slice()
	must(o.T, err)
	const database, timeoutMS = 0, 5000
	m.from.do(append([]any{"migrate", "127.0.0.1", m.to.port, "", database, timeoutMS, "auth2", "admin", o.passwords["admin"], "keys"}, keys...)...)
}

// repair finishes the move as in the runbook.
func (m slotMove) repair() {
	o := m.from.o
	o.follow("Repair an interrupted rebalance", 1, "SLOT="+m.slot, "SOURCE="+m.from.addr, "TARGET="+m.to.addr)
	for _, s := range []*server{m.from, m.to} {
		if s.replies("[", "cluster", "nodes") {
			o.Errorf("%s still has an open slot", s.addr)
		}
	}
}
