package doctor

import (
	"context"
	"strconv"
	"strings"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/sentinel"
)

// The checks in this file find problems that would appear only at the next failover. Workers are unaffected until then,
// so the findings are warnings and not failures.

// checkReplicas checks that a replica can take over, and would accept writes then. It returns the number of replicas
// that have the master's data, or 0 if that is unknown.
func checkReplicas(ctx context.Context, d *doctorCommand, master checkedMaster, needsReplica bool) (replicas int) {
	info := master.client.InfoMap(ctx, "replication").Val()["Replication"]
	connected, err := strconv.Atoi(info["connected_slaves"])
	if err != nil {
		if needsReplica {
			d.addUnchecked(master.deployment, "whether replicas are connected", "that needs INFO replication (+info)")
		}
		return 0
	}
	for i := range connected {
		// A managed service may omit the line for each replica from INFO. The replica is then assumed to be online.
		if line := info["slave"+strconv.Itoa(i)]; line == "" || strings.Contains(line, "state=online") {
			replicas++
		}
	}

	// INFO has this field only if min-replicas-to-write is in effect, so the check needs no permission for CONFIG.
	_, hasMinimum := info["min_slaves_good_slaves"]
	switch {
	case replicas == 0 && needsReplica:
		d.add(statusWarn, master.name, "replicas", "no replica is connected and in sync, so none can take over; start one, or see its log: "+
			"with ACLs, all servers need masteruser and masterauth (docs/sentinel-and-cluster.md)")
	case replicas == 1 && hasMinimum:
		d.add(statusWarn, master.name, "replicas", "min-replicas-to-write needs two replicas, and one is connected: after a failover, "+
			"the new master rejects writes until the old one returns; add a replica, or set it to 0 (docs/deploying.md#redis-settings)")
	case replicas > 0:
		d.add(statusOK, master.name, "replicas", "%d connected", replicas)
	}
	return replicas
}

// checkProxiedFailover warns of a master that would still accept writes after its replica is promoted. Clients that follow
// neither sentinels nor a Cluster, such as those behind a proxy, would then write to both servers.
func checkProxiedFailover(ctx context.Context, d *doctorCommand, master checkedMaster, replicas int) {
	settings, err := master.client.ConfigGet(ctx, "min-replicas-*").Result()
	const risk = "after a failover behind a proxy or a DNS name, the old master still accepts writes, " +
		"so configs are lost and a lock can have two holders"
	const otherwise = "on the master and its replicas, or use redis+sentinel:// (docs/deploying.md#a-planned-failover)"
	set := "set it"
	if replicas == 1 {
		set = "the setting needs two replicas, so add one, and then set it"
	}
	switch {
	case rediserr.IsUnknownCommand(err): // a managed service, which handles failovers itself
	case err != nil:
		d.noteForAdministrator("min-replicas-to-write", "+config|get")
	case settings["min-replicas-to-write"] == "0":
		d.add(statusWarn, master.name, "failover", "min-replicas-to-write is 0: %s; %s to 1 %s", risk, set, otherwise)
	case settings["min-replicas-max-lag"] == "0":
		d.add(statusWarn, master.name, "failover", "min-replicas-max-lag is 0, which turns min-replicas-to-write off: %s; %s to 10 %s",
			risk, set, otherwise)
	}
}

// checkQuorum checks that each sentinel in the URL could lead a failover.
func checkQuorum(d *doctorCommand, name string, quorums []sentinel.Quorum) {
	for _, q := range quorums {
		switch {
		case rediserr.ReasonOf(q.Err) == rediserr.ReasonDenied:
			d.addUnchecked(name, "the quorum of the sentinels", "their user needs +sentinel|master +sentinel|sentinels on each of them")
		case q.Err != nil:
			d.addUnchecked(name, "the quorum of sentinel "+q.Sentinel, rediserr.Text(q.Err)+"; start it, or correct the URL")
		case q.Reached < q.Needed:
			d.add(statusWarn, name, "quorum", "sentinel %s has no quorum: it reaches %d of the %d sentinels that a failover needs; "+
				"start the others, and check sentinel-user and sentinel-pass on all (docs/sentinel-and-cluster.md)", q.Sentinel, q.Reached, q.Needed)
		default:
			d.add(statusOK, name, "quorum", "sentinel %s reaches %d sentinels, and a failover needs %d", q.Sentinel, q.Reached, q.Needed)
		}
	}
}
