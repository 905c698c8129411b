//go:build integration && nightly

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestDoctor_names_each_broken_state_of_a_Cluster(t *testing.T) {
	t.Parallel()
	const slot, slotOfAnother = 7, 16000
	ctx, cluster := t.Context(), redistest.StartCluster(t, documentedUser(t, "worker"))
	master, replica, err := cluster.Owner(ctx, slot)
	testinfra.Must(t, err)
	env, name := map[string]string{"REDIS_URL": cluster.URLFor("worker", "SECRET")}, "configs "+master.Addr()
	wantInEveryRun(t, env, name+" replicas", statusOK, "1 connected")
	wantInEveryRun(t, env, name+" slots", statusOK, "")

	administer(t, master, "config", "set", "min-replicas-to-write", 2)
	wantInEveryRun(t, env, name+" writes", statusFail, "NOREPLICAS")
	administer(t, master, "config", "set", "min-replicas-to-write", 1)
	wantInEveryRun(t, env, name+" replicas", statusWarn, "needs two replicas")
	administer(t, master, "config", "set", "min-replicas-to-write", 0)

	migration, err := cluster.BeginMigration(ctx, slot)
	testinfra.Must(t, err)
	target := cluster.Nodes()[1].Addr()
	for _, server := range []string{name, "configs " + target} {
		wantInEveryRun(t, env, server+" slots", statusWarn, "slot 7 is open, with the source "+master.Addr()+" and the target "+target)
	}
	testinfra.Must(t, migration.Finish(ctx))

	administer(t, replica, "config", "set", "masteruser", "nobody", "masterauth", "wrong")
	administer(t, master, "client", "kill", "type", "replica")
	wantInEveryRun(t, env, name+" replicas", statusWarn, "no replica is connected")

	administer(t, master, "acl", "setuser", "worker", "-cluster|nodes")
	wantInEveryRun(t, env, "configs unknown", statusWarn, "not checked: open slots")

	_, promoted, err := cluster.KillMaster(ctx, slotOfAnother)
	testinfra.Must(t, err)
	testinfra.Eventually(t, "all nodes know the new master", func() bool { code, _ := runDoctor(t, env); return code == exitOK })
	wantInEveryRun(t, env, "configs "+promoted.Addr()+" replicas", statusWarn, "no replica is connected")
}

func TestDoctor_names_each_broken_state_of_Sentinel(t *testing.T) {
	t.Parallel()
	group := redistest.StartSentinel(t)
	master, err := group.Primary(t.Context())
	testinfra.Must(t, err)
	first := group.Sentinels()[0]
	env := map[string]string{"REDIS_URL": "redis+sentinel://" + first.Addr() + "/" + redistest.SentinelMaster}
	wantInEveryRun(t, env, "configs replicas", statusOK, "2 connected")

	for _, node := range group.Nodes() {
		administer(t, node, "config", "set", "masteruser", "nobody", "masterauth", "wrong")
	}
	administer(t, master, "client", "kill", "type", "replica")
	wantInEveryRun(t, env, "configs replicas", statusWarn, "no replica is connected")

	control := first.ControlClient(t)
	kill := func(nth int) {
		group.Sentinels()[nth].Kill()
		testinfra.Eventually(t, "the sentinel is missed", func() bool {
			return strings.Count(fmt.Sprint(control.Do(t.Context(), "sentinel", "sentinels", redistest.SentinelMaster).Val()), "s_down") == nth
		})
	}
	kill(1)
	wantInEveryRun(t, env, "configs quorum", statusOK, "reaches 2 sentinels")
	administer(t, first, "sentinel", "set", redistest.SentinelMaster, "quorum", 3)
	wantInEveryRun(t, env, "configs quorum", statusWarn, "2 of the 3")
	administer(t, first, "sentinel", "set", redistest.SentinelMaster, "quorum", 1) // a failover still needs the majority
	kill(2)
	wantInEveryRun(t, env, "configs quorum", statusWarn, "1 of the 2")

	administer(t, first, "acl", "setuser", "default", "-sentinel|master")
	wantInEveryRun(t, env, "configs unknown", statusWarn, "not checked: the quorum")
}

// wantInEveryRun runs doctor several times, because its keys are random.
func wantInEveryRun(t *testing.T, env map[string]string, which string, how status, text string) {
	t.Helper()
	for range 4 {
		_, found := runDoctor(t, env)
		wantFinding(t, found, which, how, text)
	}
}

func administer(t *testing.T, server *redistest.Server, command ...any) {
	t.Helper()
	testinfra.Must(t, server.ControlClient(t).Do(t.Context(), command...).Err())
}
