//go:build integration && failover

package failover

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/redisstate"
)

// startSentinelLoad gives the workers the sentinel that leads planned failovers, and the client another.
func startSentinelLoad(t *testing.T) (*redistest.Sentinel, *load) {
	t.Helper()
	group := redistest.StartSentinel(t, redistest.WithConfig("min-replicas-to-write", "1"))
	through := func(sentinel *redistest.Server) redisstate.Options {
		return redisstate.Options{URL: "redis+sentinel://" + sentinel.Addr() + "/" + redistest.SentinelMaster}
	}
	return group, startLoad(t, through(group.Sentinels()[1]), through(group.Sentinels()[0]))
}

// The manual's section on a planned failover has a block of commands for each way to reach Redis.
const throughSentinels, behindProxy = 1, 2

// failOverAsInTheManual runs one block of the manual's commands, and returns their output.
func failOverAsInTheManual(t *testing.T, block int, group *redistest.Sentinel, old *redistest.Server) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/deploying.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "### A planned failover")
	commands, _, _ := strings.Cut(strings.Split(section, "```sh\n")[block], "```")
	shell := exec.CommandContext(t.Context(), "sh", "-c", commands)
	shell.Env = append(os.Environ(),
		"MASTER=redis://"+old.Addr(), "SENTINEL=redis://"+group.Sentinels()[0].Addr(), "NAME="+redistest.SentinelMaster)
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("the commands failed with %q: %v", out, err)
	}
	return string(out)
}

// Promise: The commands of a planned failover lose no config and fail no workflow
func TestPlanned_failover_of_the_manual(t *testing.T) {
	group, l := startSentinelLoad(t)
	for range 2 {
		old, err := group.Primary(t.Context())
		must(t, err)
		if out := failOverAsInTheManual(t, throughSentinels, group, old); out != "OK\nOK\n" {
			t.Fatalf("got %q from the commands; want OK twice", out)
		}
		must(t, group.AwaitReplaced(t.Context(), old))
		l.awaitWork()
	}
	l.finish()
	if l.longestPause >= 2*time.Second {
		t.Errorf("work stopped for %v; want less than 2s", l.longestPause)
	}
}

// Promise: The commands of a planned failover lose nothing behind a proxy either
// The servers lack min-replicas-to-write, so that each write to the old master shows as a lost config.
func TestPlanned_failover_of_the_manual_behind_a_proxy(t *testing.T) {
	group := redistest.StartSentinel(t)
	for _, sentinel := range group.Sentinels() { // with this default, sentinels demote the old master only after 8 s or more
		must(t, sentinel.ControlClient(t).Do(t.Context(), "sentinel", "debug", "publish-period", "2000").Err())
	}
	old, err := group.Primary(t.Context())
	must(t, err)
	proxy := faultproxy.Start(t, old.Addr())
	o := redisstate.Options{URL: "redis://" + proxy.Addr()}
	l := startLoad(t, o, o)

	failOverAsInTheManual(t, behindProxy, group, old)
	must(t, group.AwaitReplaced(t.Context(), old))
	promoted, err := group.Primary(t.Context())
	must(t, err)
	proxy.Redirect(promoted.Addr())
	l.finish()
}

func TestSentinel_with_a_killed_and_a_stopped_master(t *testing.T) {
	group, l := startSentinelLoad(t)
	killed, promoted, err := group.KillPrimary(t.Context())
	must(t, err)
	l.awaitWork()
	killed.MustRestart(t)
	must(t, group.AwaitReplaced(t.Context(), killed))

	must(t, promoted.Pause())
	l.awaitWork()
	must(t, promoted.Resume()) // it still takes itself for the master
	l.finish()
}

func TestCluster_with_a_failover_a_moved_slot_and_a_killed_master(t *testing.T) {
	cluster := redistest.StartCluster(t)
	o := redisstate.Options{URL: cluster.URL()}
	l := startLoad(t, o, o)
	const slotOfOneMaster, slotOfAnother = 1, 16000

	_, err := cluster.Failover(t.Context(), slotOfOneMaster)
	must(t, err)
	l.awaitWork()

	busySlot, err := cluster.Slot(t.Context(), "temporal-redis:default:active") // each workflow writes this key
	must(t, err)
	migration, err := cluster.BeginMigration(t.Context(), busySlot)
	must(t, err)
	l.awaitWork()
	must(t, migration.Finish(t.Context()))
	l.awaitWork()

	_, _, err = cluster.KillMaster(t.Context(), slotOfAnother)
	must(t, err)
	l.finish()
}

func TestCertificate_and_authority_are_replaced_while_workers_run(t *testing.T) {
	server := redistest.Start(t, redistest.WithMutualTLS())
	control := server.ControlClient(t)
	must(t, control.Ping(t.Context()).Err()) // this connection outlasts the change
	proxy := faultproxy.Start(t, server.Addr())
	files := server.Certificates()
	o := redisstate.Options{
		URL: "rediss://" + proxy.Addr(),
		TLS: redisstate.TLSOptions{CAFile: files.CAFile, CertFile: files.ClientCertFile, KeyFile: files.ClientKeyFile},
	}
	l := startLoad(t, o, o)

	must(t, files.Renew())
	must(t, control.ConfigSet(t.Context(), "tls-cert-file", files.ClientCertFile).Err()) // Redis reads its files again
	proxy.Reset()
	l.finish()
}
