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

// commandsOfTheManual returns the shell commands of a planned failover.
func commandsOfTheManual(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/deploying.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "### A planned failover")
	_, commands, _ := strings.Cut(section, "```sh\n")
	commands, _, _ = strings.Cut(commands, "```")
	return commands
}

// Promise: The commands of a planned failover lose no config and fail no workflow
func TestPlanned_failover_of_the_manual(t *testing.T) {
	group, l := startSentinelLoad(t)
	for range 2 {
		old, err := group.Primary(t.Context())
		must(t, err)
		shell := exec.CommandContext(t.Context(), "sh", "-c", commandsOfTheManual(t))
		shell.Env = append(os.Environ(),
			"MASTER=redis://"+old.Addr(), "SENTINEL=redis://"+group.Sentinels()[0].Addr(), "NAME="+redistest.SentinelMaster)
		if out, err := shell.CombinedOutput(); string(out) != "OK\nOK\n" {
			t.Fatalf("got %q, %v from the commands; want OK twice", out, err)
		}
		must(t, group.AwaitReplaced(t.Context(), old))
		l.awaitWork()
	}
	l.finish()
	if l.longestPause >= 2*time.Second {
		t.Errorf("work stopped for %v; want less than 2s", l.longestPause)
	}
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
