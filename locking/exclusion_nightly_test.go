//go:build integration && nightly

package locking

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestLock_has_one_holder_while_masters_have_faults(t *testing.T) {
	t.Parallel()
	for _, set := range []faultySet{{masters: 1, atOnce: 1}, {masters: 3, atOnce: 1}, {masters: 5, atOnce: 2}, {masters: 3, atOnce: 2}} {
		for name, fault := range masterFaults {
			t.Run(fmt.Sprintf("%d of %d %s", set.atOnce, set.masters, name), func(t *testing.T) {
				t.Parallel()
				stress(t, set, fault)
			})
		}
	}
}

// Holders are suspended for longer than the TTL, and then resume. A store that checks fencing tokens rejects their
// writes, and the other processes are not affected.
func TestLock_has_one_holder_while_processes_are_suspended(t *testing.T) {
	t.Parallel()
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			st := newStressTest(t, masters, processConfig{Quarantine: noQuarantine, Hold: 100 * time.Millisecond})
			st.start()
			// Repeat until a process was suspended between its last check of the lease and its write.
			for round := 0; round < 2 || staleWrites(st.events()) == 0; round++ {
				if round == 20 {
					t.Fatal("got no write after the loss of a lease")
				}
				number := round % stressProcesses
				st.awaitHolder(number)
				st.check(st.processes[number].Process.Signal(syscall.SIGSTOP))
				st.awaitLeases(4) // of other processes
				before := st.count(kindWritten, kindEnded)
				st.check(st.processes[number].Process.Signal(syscall.SIGCONT))
				testinfra.Eventually(t, "the process continues", func() bool { return st.count(kindWritten, kindEnded) > before })
			}
			st.awaitRecovery()
			st.finish(oneHolder)
		})
	}
}

func TestLimit_holds_while_masters_have_faults(t *testing.T) {
	t.Parallel()
	const permits = 2
	for _, masters := range []int{1, 3} {
		for name, fault := range masterFaults {
			t.Run(fmt.Sprintf("1 of %d %s", masters, name), func(t *testing.T) {
				t.Parallel()
				st := newStressTest(t, masters, processConfig{Quarantine: stressTTL, Hold: 20 * time.Millisecond, Places: permits})
				st.start()
				st.injectFaults(fault, 1)
				st.awaitRecovery()
				st.awaitLeases(minLeases)
				st.finish(atMost(permits))
			})
		}
	}
}
