package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/compozy/temporal-redis/redisstate"
)

// checkShard checks the replicas and the slots of a Cluster's master.
func checkShard(ctx context.Context, d *doctorCommand, master checkedMaster) {
	nodes := parseClusterNodes(master.client.ClusterNodes(ctx).Val()) // empty if the command fails
	i := slices.IndexFunc(nodes, func(n clusterNode) bool { return n.hasFlag("myself") })
	if i < 0 {
		d.addUnchecked(master.deployment, "open slots and missing replicas", "that needs CLUSTER NODES (+cluster|nodes)")
		checkReplicas(ctx, d, master, false)
		return
	}
	self := nodes[i]

	// A Cluster may have no replicas on purpose, so a replica is expected only if one is listed for this master, or if
	// some master has been replaced in a failover. A replaced master returns as a replica, but the Cluster does not
	// record of which master, so every master is then expected to have one.
	needsReplica := slices.ContainsFunc(nodes, func(n clusterNode) bool { return n.masterID == self.id || n.isReplacedMaster() })
	checkReplicas(ctx, d, master, needsReplica)

	if open := self.openSlots(nodes); len(open) > 0 {
		d.add(statusWarn, master.name, string(redisstate.TopicSlots), "%s; locks and events in an open slot wait; if no rebalance is running, "+
			"finish the move (docs/sentinel-and-cluster.md#repair-an-interrupted-rebalance)", strings.Join(open, "; "))
	} else {
		d.add(statusOK, master.name, string(redisstate.TopicSlots), "none is open")
	}
}

// clusterNode is a line of CLUSTER NODES.
type clusterNode struct {
	id, addr string
	flags    []string
	masterID string   // "-" for a master
	slots    []string // ranges like 0-5460; a migrating slot is [7->-ID] on its source, and [7-<-ID] on its target
}

func parseClusterNodes(reply string) (nodes []clusterNode) {
	const fieldsBeforeSlots = 8
	for line := range strings.Lines(reply) {
		if f := strings.Fields(line); len(f) >= fieldsBeforeSlots {
			addr, _, _ := strings.Cut(f[1], "@")
			nodes = append(nodes, clusterNode{id: f[0], addr: addr, flags: strings.Split(f[2], ","), masterID: f[3], slots: f[fieldsBeforeSlots:]})
		}
	}
	return nodes
}

func (n clusterNode) hasFlag(flag string) bool { return slices.Contains(n.flags, flag) }

// isReplacedMaster reports whether the node has failed, and a replica has taken its slots.
func (n clusterNode) isReplacedMaster() bool {
	return n.hasFlag("master") && (n.hasFlag("fail") || n.hasFlag("fail?")) && len(n.slots) == 0
}

// openSlots describes the slots that move from or to the node.
func (n clusterNode) openSlots(all []clusterNode) (moves []string) {
	addrs := make(map[string]string) // by id
	for _, node := range all {
		addrs[node.id] = node.addr
	}
	const move = "slot %s is open, with the source %s and the target %s"
	for _, slot := range n.slots {
		slot = strings.Trim(slot, "[]")
		if number, target, leaves := strings.Cut(slot, "->-"); leaves {
			moves = append(moves, fmt.Sprintf(move, number, n.addr, addrs[target]))
		}
		if number, source, arrives := strings.Cut(slot, "-<-"); arrives {
			moves = append(moves, fmt.Sprintf(move, number, addrs[source], n.addr))
		}
	}
	return moves
}
