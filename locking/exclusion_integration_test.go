//go:build integration

package locking

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// faultySet is a number of masters, and how many of them have a fault at the same time.
type faultySet struct{ masters, atOnce int }

// stress runs processes that compete for one lock, while masters have a fault. It
// checks that the lock has one holder at a time, and that each process gets it after the last fault.
func stress(t *testing.T, set faultySet, fault masterFault) {
	t.Helper()
	st := newStressTest(t, set.masters, processConfig{Quarantine: stressTTL, Hold: 20 * time.Millisecond})
	st.start()
	st.injectFaults(fault, set.atOnce)
	st.awaitRecovery()
	st.awaitLeases(max(minLeases-st.count(kindGranted), 2*stressProcesses))
	affected := func(proxy *faultproxy.Proxy) bool { return fault.affected(proxy.Counts()) > 0 }
	if fault.affected != nil && !slices.ContainsFunc(st.proxies, affected) {
		t.Error("the fault affected no process")
	}
	st.finish(oneHolder)
}

// Promise: one-holder
func TestLock_has_one_holder_during_faults_of_its_only_master(t *testing.T) {
	t.Parallel()
	for name, fault := range harmlessFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stress(t, faultySet{masters: 1, atOnce: 1}, fault)
		})
	}
}

// The next process gets the lock within a TTL and a second.
func TestLock_has_one_holder_while_processes_are_killed(t *testing.T) {
	t.Parallel()
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			st := newStressTest(t, masters, processConfig{Quarantine: noQuarantine, Hold: 50 * time.Millisecond})
			st.start()
			for victim := range 2 {
				st.killHolder(victim)
				sinceKill := testinfra.StartStopwatch(t)
				st.awaitLeases(1)
				if took := sinceKill.Elapsed(); took > stressTTL+time.Second {
					t.Errorf("the next lease came after %v; want at most %v", took, stressTTL+time.Second)
				}
			}
			st.finish(oneHolder)
		})
	}
}

// Promise: at-most-n
func TestLimit_holds_while_a_holder_is_killed_and_Redis_is_unavailable(t *testing.T) {
	t.Parallel()
	const permits = 2
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			st := newStressTest(t, masters, processConfig{Quarantine: noQuarantine, Hold: 30 * time.Millisecond, Places: permits})
			st.start()
			st.awaitLeases(minLeases / 2)

			st.killHolder(0)
			for _, proxy := range st.proxies {
				proxy.BlackHole(faultproxy.Both)
			}
			<-time.After(stressTTL) // all leases end
			for _, proxy := range st.proxies {
				proxy.Heal()
			}

			afterOutage := len(st.events())
			testinfra.Eventually(t, "all permits are in use again", func() bool { return maxConcurrent(st.events()[afterOutage:]) >= permits })
			st.awaitLeases(minLeases / 2)
			st.finish(atMost(permits))
		})
	}
}
