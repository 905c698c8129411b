//go:build integration && failover

package failover

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/redisstate"
)

// Promise: planned-failover
func TestPlanned_failover_of_the_manual(t *testing.T) {
	group := createSentinel(t)
	l := group.startLoad()
	var untilAnnounced []period // Sentinel takes one to over two seconds, which no client can shorten
	for range 2 {
		old := group.master
		awaitAnnouncement := group.watchAnnouncement()
		start := time.Now()
		if out := group.failOver(throughSentinels); out != "OK\nOK\n" {
			t.Fatalf("got %q from the commands; want OK twice", out)
		}
		old.restartAsReplica()
		untilAnnounced = append(untilAnnounced, period{start, awaitAnnouncement()})
		group.awaitReplaced()
		l.awaitWork()
	}
	l.finish()
	slices.Concat(group.nodes, group.sentinels).wantNoDenials()
	pause := l.longestPause(untilAnnounced...)
	t.Logf("at most %v without the wait for Sentinel's announcement", pause.Round(10*time.Millisecond))
	if pause >= 2*time.Second {
		t.Errorf("work stopped for %v, not counting the wait for Sentinel's announcement; want less than 2s", pause)
	}
}

// Promise: planned-failover
func TestPlanned_failover_of_the_manual_behind_a_proxy(t *testing.T) {
	group := createSentinel(t)
	for _, node := range group.nodes { // so that each write to the old master shows as a lost config
		node.do("config", "set", "min-replicas-to-write", 0)
	}
	proxy := faultproxy.Start(t, group.master.addr)
	o := redisstate.Options{URL: group.url("redis", "worker", proxy.Addr())}
	l := startLoad(t, o, o)

	group.failOver(behindProxy)
	group.awaitReplaced()
	proxy.Redirect(group.master.addr)
	l.finish()
}

func TestSentinel_with_a_killed_and_a_stopped_master(t *testing.T) {
	group := createSentinel(t)
	l := group.startLoad()
	group.master.Kill()
	l.awaitWork()
	group.master.launch()
	group.awaitReplaced()

	must(t, group.master.Signal(syscall.SIGSTOP))
	l.awaitWork()
	must(t, group.master.Signal(syscall.SIGCONT)) // it still takes itself for the master
	l.finish()
}

// sentinelGroup is the Sentinel deployment of the runbook.
type sentinelGroup struct {
	*operator
	nodes, sentinels servers
	master           *server
}

func createSentinel(t *testing.T) *sentinelGroup {
	t.Helper()
	const title = "Create a Sentinel deployment"
	g := &sentinelGroup{operator: newOperator(t)}
	g.nodes = g.start(3, title, 1)
	g.master = g.nodes[0]
	variables := []string{"MASTER_IP=127.0.0.1", fmt.Sprint("MASTER_PORT=", g.master.port), "REPLICAS=" + g.nodes[1:].join(" ")}
	g.follow(title, 2, variables...)
	g.sentinels = g.start(3, title, 3, variables...)
	g.awaitWhole()
	return g
}

// startLoad gives the workers the sentinel that leads planned failovers, and the client another.
func (g *sentinelGroup) startLoad() *load {
	through := func(sentinel *server) redisstate.Options {
		return redisstate.Options{
			URL: g.url("redis+sentinel", "worker", sentinel.addr) + "/main", SentinelUsername: "watcher", SentinelPassword: g.passwords["watcher"],
		}
	}
	return startLoad(g.T, through(g.sentinels[1]), through(g.sentinels[0]))
}

// The manual's section on a planned failover has a block of commands for each way to reach Redis.
const throughSentinels, behindProxy = 1, 2

// failOver runs one of those blocks, and returns its standard output.
func (g *sentinelGroup) failOver(block int) string {
	g.Helper()
	return g.run(printed(g.T, "deploying.md", "A planned failover", block),
		"REDISCLI_AUTH="+g.passwords["admin"], "MASTER=redis://"+g.master.addr, "SENTINEL=redis://"+g.sentinels[0].addr, "NAME=main")
}

// watchAnnouncement subscribes to the sentinel of the load's client. The function that it returns waits until that sentinel
// has announced a new master, and returns the time of the announcement.
func (g *sentinelGroup) watchAnnouncement() (await func() time.Time) {
	g.Helper()
	subscription := g.sentinels[1].admin.Subscribe(g.Context(), "+switch-master")
	g.Cleanup(func() { _ = subscription.Close() })
	_, err := subscription.Receive(g.Context()) // the confirmation
	must(g.T, err)
	announced := make(chan time.Time, 1)
	go func() {
		if _, err := subscription.ReceiveMessage(g.Context()); err == nil {
			announced <- time.Now()
		}
	}()
	return func() time.Time {
		g.Helper()
		testinfra.Eventually(g, "the announcement of a new master", func() bool { return len(announced) > 0 })
		return <-announced
	}
}

// awaitReplaced waits until the master has become a replica of another server.
func (g *sentinelGroup) awaitReplaced() {
	g.Helper()
	g.master.await("master_link_status:up", "info")
	g.master = g.nodes.find("role:master", "info")
	g.awaitWhole()
}

// awaitWhole waits until each sentinel sees the master, both replicas and the other sentinels.
func (g *sentinelGroup) awaitWhole() {
	g.Helper()
	for _, s := range g.sentinels {
		s.await("status=ok,address="+g.master.addr, "info")
		s.await("OK 3", "sentinel", "ckquorum", "main")
		testinfra.Eventually(g, "two replicas", func() bool {
			replicas := s.do("sentinel", "replicas", "main")
			return strings.Count(replicas, "flags slave ") == 2 && strings.Count(replicas, "master-link-status ok") == 2
		})
	}
}
