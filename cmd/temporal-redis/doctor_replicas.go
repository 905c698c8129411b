package main

import (
	"context"
	"strconv"

	"github.com/redis/go-redis/v9"
)

// checkReplicas warns of a master that would still accept writes after its replica is promoted. Clients that follow
// neither sentinels nor a Cluster, such as those behind a proxy, would then write to both servers.
//
// It reports nothing without CONFIG. Managed services block that command, and they handle failovers themselves.
func checkReplicas(ctx context.Context, d *doctorCommand, name string, master *redis.Client) {
	replicas, _ := strconv.Atoi(master.InfoMap(ctx, "replication").Item("Replication", "connected_slaves"))
	if replicas == 0 {
		return
	}
	settings := master.ConfigGet(ctx, "min-replicas-*").Val() // empty after an error
	const risk = "after a failover behind a proxy or a DNS name, the old master still accepts writes, " +
		"so configs are lost and a lock can have two holders"
	const otherwise = "on the master and its replicas, or use redis+sentinel:// (docs/deploying.md#a-planned-failover)"
	switch {
	case settings["min-replicas-to-write"] == "0":
		d.add(statusWarn, name, "failover", "min-replicas-to-write is 0: %s; set it to 1 %s", risk, otherwise)
	case settings["min-replicas-max-lag"] == "0":
		d.add(statusWarn, name, "failover", "min-replicas-max-lag is 0, which turns min-replicas-to-write off: %s; set it to 10 %s", risk, otherwise)
	}
}
