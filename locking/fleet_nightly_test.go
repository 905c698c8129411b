//go:build integration && nightly

package locking

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

const fleetSize = 3 * maxUnordered

var waitLong = WithWait(10 * time.Minute)

// wantTurns lets a fleet compete for a limit, and fails the test if a process is passed over for three rounds. In random
// order, that happens in one of 20 waits.
func wantTurns(t *testing.T, open func() *Manager) {
	t.Helper()
	const permits, rounds = 2, 7
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var grants atomic.Int64
	var processes sync.WaitGroup
	for range fleetSize {
		m := open()
		processes.Go(func() {
			for ctx.Err() == nil {
				before := grants.Load()
				lease, err := m.Acquire(ctx, "r", WithPlaces(permits), waitLong)
				if others := grants.Load() - before; others > 3*fleetSize || (err != nil && ctx.Err() == nil) {
					t.Errorf("got %v after %d others were served; want about %d", err, others, fleetSize)
					stop()
				}
				if err != nil {
					return
				}
				if grants.Add(1) == rounds*fleetSize {
					stop()
				}
				backoff.Sleep(ctx, backoff.Jitter(500*time.Millisecond))
				_ = lease.Release(ctx)
			}
		})
	}
	processes.Wait()
}

func TestFleet_takes_turns_on_a_Cluster(t *testing.T) {
	t.Parallel()
	addr := redistest.SharedCluster(t).Nodes()[0].Addr()
	opts := longLeases
	opts.Namespace = newToken()
	wantTurns(t, func() *Manager {
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true})
		t.Cleanup(func() { _ = client.Close() })
		return openOn(t, opts, client)
	})
}

func TestFleet_takes_turns_on_three_masters_as_the_documented_user(t *testing.T) {
	t.Parallel()
	page, err := redistest.ReadACL("../docs/acl.md")
	must(t, err)
	rules := strings.Fields(regexp.MustCompile(`user locks (on .*)`).FindStringSubmatch(string(page))[1])
	s := startMasters(t, 3, redistest.WithUser("locks", rules...))
	open := func() *Manager {
		var clients []redis.UniversalClient
		for _, master := range s {
			clients = append(clients, clientAs(t, master, "locks", "SECRET"))
		}
		return openOn(t, longLeases, clients...)
	}
	wantTurns(t, open)

	sweeps := open().holds().SweepState("r", 2, "default")
	sweeps.Finish(t.Context(), "notes", "result", time.Minute)
	if _, result := sweeps.Claim(t.Context(), time.Minute); result != "result" || sweeps.Notes(t.Context()) != "notes" {
		t.Error("the user cannot share a sweep")
	}
}

// awaitSleepers returns when List counts a whole fleet of waiters, of which few block.
func awaitSleepers(t *testing.T, m *Manager, server *redis.Client) {
	t.Helper()
	testinfra.Eventually(t, "all processes wait, and most of them sleep", func() bool {
		held, err := m.List(t.Context())
		return err == nil && held[0].Waiters == fleetSize && statOf(t, server, "blocked_clients:") <= 4
	})
}

func TestFleet_is_not_stalled_by_its_oldest_waiters(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testing.T, *faultproxy.Proxy){
		"killed": func(t *testing.T, p *faultproxy.Proxy) { p.Redirect(fmt.Sprint("127.0.0.1:", deadPort(t))) },
		"frozen": func(_ *testing.T, p *faultproxy.Proxy) { p.BlackHole(faultproxy.Both) }, // they still get wake-ups
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 1)
			holder, proxy := s.open(t, longLeases), faultproxy.Start(t, s[0].Addr())
			defer proxy.ResetCommands() // so that Close does not wait for timeouts
			lease := acquire(t, holder, "r")
			for range fleetSize / 2 {
				startWaiter(t, openOn(t, longLeases, dial(t, proxy.Addr())), "r", waitLong)
			}
			var younger []<-chan error
			for range fleetSize / 2 {
				younger = append(younger, startWaiter(t, s.open(t, longLeases), "r", waitLong))
			}
			awaitSleepers(t, holder, s[0].ControlClient(t))

			fail(t, proxy)
			release(t, lease)
			began := time.Now()
			for _, granted := range younger {
				must(t, <-granted)
			}
			if took := time.Since(began); took > 6*maxBlock {
				t.Errorf("the other waiters took %v; want a few of their requests", took)
			}
		})
	}
}

func TestFleet_blocks_and_finds_permits_without_the_advisory_keys(t *testing.T) {
	t.Parallel()
	const permits = largeLimit + 1
	s := startMasters(t, 1, redistest.WithUser("locks", "on", ">pw", "~*", "+@all"))
	holder, control := s.open(t, longLeases), s[0].ControlClient(t)
	leases := takeAll(t, holder, permits)
	var waiters []<-chan error
	for range fleetSize {
		waiters = append(waiters, startWaiter(t, openOn(t, longLeases, clientAs(t, s[0], "locks", "pw")), "r", WithPlaces(permits), waitLong))
	}
	awaitSleepers(t, holder, control)

	runCommand(t, s[0], "acl", "setuser", "locks", "resetkeys", "~*:limit:*", "~*:limitfence:*", "~*:limitgrant:*", "~*:limitq:*", "~*:limitwait:*")
	testinfra.Eventually(t, "all processes block", func() bool { return statOf(t, control, "blocked_clients:") == fleetSize })
	s.deleteLock(t, leases[7])
	for _, granted := range waiters {
		must(t, <-granted)
	}
}

// commandsPerGrant lets 100 processes compete for a limit. Every tenth call has the given level.
func commandsPerGrant(t *testing.T, level urgency.Level) float64 {
	t.Helper()
	const processes, permits, warmUp, measured = 100, 10, 300, 600
	s := startMasters(t, 1)
	control := s[0].ControlClient(t)
	ctx, stop := context.WithCancel(t.Context())
	var fleet sync.WaitGroup
	defer fleet.Wait()
	defer stop()

	var calls, grants atomic.Int64
	for range processes {
		m := s.open(t, longLeases)
		fleet.Go(func() {
			for ctx.Err() == nil {
				var rank urgency.Waiter
				if calls.Add(1)%10 == 0 {
					rank.Level = level
				}
				if lease, err := m.Acquire(urgency.NewContext(ctx, rank), "r", WithPlaces(permits), waitLong); err == nil {
					grants.Add(1)
					backoff.Sleep(ctx, backoff.Jitter(100*time.Millisecond))
					_ = lease.Release(ctx)
				}
			}
		})
	}
	countAfter := func(n int64) (commands, granted float64) {
		testinfra.Eventually(t, "the fleet has its grants", func() bool { return grants.Load() >= n })
		return float64(statOf(t, control, "total_commands_processed:")), float64(grants.Load())
	}
	commandsBefore, grantsBefore := countAfter(warmUp)
	commandsAfter, grantsAfter := countAfter(warmUp + measured)
	return (commandsAfter - commandsBefore) / (grantsAfter - grantsBefore)
}

func TestFleet_needs_few_more_commands_with_mixed_priorities(t *testing.T) {
	t.Parallel()
	same, mixed := commandsPerGrant(t, urgency.Default), commandsPerGrant(t, 2)
	t.Logf("commands for each grant: %.1f with one priority, %.1f with two", same, mixed)
	if mixed > 1.3*same {
		t.Error("priorities cost over 30% more commands")
	}
}

func TestFleet_shares_a_lock_fairly_with_the_last_release(t *testing.T) {
	t.Parallel()
	const grants, work = 300, 150 * time.Millisecond
	s := startMasters(t, 1)
	var ofOld, ofCurrent, ofAll atomic.Int64
	var processes sync.WaitGroup
	compete := func(program string, ofVersion *atomic.Int64) {
		process := startUpgrade(t, program, s)
		processes.Go(func() {
			for ofAll.Load() < grants {
				if process.do("acquire") == 0 {
					continue
				}
				if ofAll.Add(1) <= grants {
					ofVersion.Add(1)
					pause(backoff.Jitter(work))
				}
				process.do("release")
			}
		})
	}
	// Faster waiters get more grants, so this version must not run inside the test, under the race detector.
	old, current := buildReleased(t, testinfra.Releases[testinfra.LastRelease]), buildUpgrade(t, "..")
	for range fleetSize / 2 {
		compete(old, &ofOld)
		compete(current, &ofCurrent)
	}
	processes.Wait()
	t.Logf("version %s got %d of %d grants", testinfra.LastRelease, ofOld.Load(), grants)
	if min(ofOld.Load(), ofCurrent.Load()) < grants/3 {
		t.Error("want at least a third for each version")
	}
}

func TestWaitingClient_keeps_its_connections_between_waits_and_closes_unused_ones(t *testing.T) {
	t.Parallel()
	const waits, lifetime = 20, 5 * time.Second
	server := redistest.Start(t)
	control := server.ControlClient(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), PoolSize: waits})
	waiting, _ := waitingClient(client, client, lifetime).(*redis.Client)
	t.Cleanup(func() { _, _ = client.Close(), waiting.Close() })

	before := statOf(t, control, "connected_clients:")
	fillPool(t, waiting)
	if idle := waiting.PoolStats().IdleConns; idle != 2*waits {
		t.Errorf("got %d idle connections; want %d", idle, 2*waits)
	}
	testinfra.Eventually(t, "the connections are closed", func() bool { return statOf(t, control, "connected_clients:") <= before })
	must(t, waiting.Ping(t.Context()).Err())
}
