//go:build integration && nightly

package locking

import (
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// After a loss of data two processes may hold the lock, but a store that checks fencing tokens rejects the writes
// of the first one.
//
// Promise: fences-rise
func TestFences_rise(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		masters  int
		loseData func(st *stressTest)
		times    int
	}{
		"when one is flushed":            {masters: 1, loseData: flush(0), times: 8},
		"when all are flushed":           {masters: 3, loseData: flush(0, 1, 2), times: 8},
		"when a majority is flushed":     {masters: 3, loseData: flush(1, 2), times: 8},
		"when a majority restarts empty": {masters: 3, loseData: restartEmpty(0, 1), times: 8},

		"when a replica of the only master takes over": {masters: 1, times: 3, loseData: failOver{replaced: []int{0}}.run},
		"when a replica of one of three takes over": {
			masters: 3, times: 3, loseData: failOver{replaced: []int{1}, unreachable: []int{0}}.run,
		},
		// no remaining master knows the last fencing tokens
		"when replicas of two of three take over": {
			masters: 3, times: 3, loseData: failOver{replaced: []int{0, 2}, unreachable: []int{1}}.run,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			st := newStressTest(t, test.masters, processConfig{Quarantine: noQuarantine, Hold: 4 * time.Millisecond})
			st.start()
			for range test.times {
				st.awaitLeases(minLeases / stressProcesses)
				test.loseData(st)
			}
			st.awaitRecovery()
			st.awaitLeases(minLeases / stressProcesses)
			st.finish(fencesRise)
		})
	}
}

func flush(masters ...int) func(*stressTest) {
	return func(st *stressTest) {
		for _, master := range masters {
			st.control(master, "flushall")
		}
	}
}

func restartEmpty(masters ...int) func(*stressTest) {
	return func(st *stressTest) {
		for _, master := range masters {
			st.masters[master].MustRestart(st.t)
		}
	}
}

// failOver replaces masters by replicas that lack the last grants: there the lock is free, and its counter is
// too low.
type failOver struct {
	replaced    []int
	unreachable []int // masters that are unreachable from the last grants until the new masters have granted leases
}

func (f failOver) run(st *stressTest) {
	standbys := make(map[int]*standby)
	for _, master := range f.replaced {
		standbys[master] = startReplica(st.t, st.masters[master])
	}
	for _, s := range standbys {
		s.stopReplication()
	}
	st.awaitLeases(2 * minLeases) // more than the requests during the failover, which raise the counter, too

	for _, master := range f.unreachable {
		st.proxies[master].BlackHole(faultproxy.Both)
	}
	for master, s := range standbys { // kill all before the first promotion
		if s.link.Counts().Swallowed == 0 {
			st.t.Fatal("the replica has all data; want some missing")
		}
		st.masters[master].Kill()
	}
	for master, s := range standbys {
		s.promote(st.t)
		st.proxies[master].Redirect(s.Addr())
		st.masters[master] = s.Server
		st.controls[master] = s.ControlClient(st.t)
	}

	st.awaitLeases(minLeases / stressProcesses)
	for _, master := range f.unreachable {
		st.proxies[master].Heal()
	}
}

// standby is a replica that will replace its master, without its last data.
type standby struct {
	*redistest.Server
	link *faultproxy.Proxy // the connection to its master
}

// startReplica returns a replica that has all data of its master.
func startReplica(t *testing.T, master *redistest.Server) *standby {
	t.Helper()
	s := &standby{redistest.Start(t), faultproxy.Start(t, master.Addr())}
	host, port, err := net.SplitHostPort(s.link.Addr())
	must(t, err)
	runCommand(t, master, "config", "set", "repl-diskless-sync-delay", "0")
	runCommand(t, s.Server, "replicaof", host, port)
	control := master.ControlClient(t)
	// Check twice: the master may take the end of the first copy for an acknowledgement, and sends later writes
	// only after a moment.
	for range 2 {
		testinfra.Eventually(t, "the replica has all data of its master", func() bool {
			var replicas *redis.Cmd // number of replicas that have all earlier writes
			_, err := control.Pipelined(t.Context(), func(p redis.Pipeliner) error {
				p.Set(t.Context(), "marker", "", 0)
				replicas = p.Do(t.Context(), "wait", 1, 1000)
				return nil
			})
			return err == nil && replicas.Val() == int64(1)
		})
	}
	return s
}

// stopReplication drops all data between master and replica, without closing the connection.
func (s *standby) stopReplication() { s.link.BlackHole(faultproxy.Both) }

// promote makes the replica a master. Its old master must be down.
func (s *standby) promote(t *testing.T) {
	t.Helper()
	runCommand(t, s.Server, "replicaof", "no", "one")
}
