//go:build integration && nightly

package locking

import (
	"fmt"
	"sync"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestRelease_works_while_the_memory_of_Redis_is_full(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	lease := acquire(t, m, "r")
	runCommand(t, s[0], "config", "set", "maxmemory", "1")
	_, err := m.Acquire(t.Context(), "other")
	wantErr(t, err, ErrUnavailable)
	release(t, lease)
}

// A user who may not release locks may not acquire any, either.
func TestAcquire_needs_permission_for_scripts(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithUser("locker", "on", ">pw", "+@all", "~*"))
	m := openOn(t, shortLeases, clientAs(t, server, "locker", "pw"))
	lease := acquire(t, m, "r")
	runCommand(t, server, "acl", "setuser", "locker", "-@scripting")
	wantErr(t, lease.Release(t.Context()), ErrDenied)
	_, err := m.Acquire(t.Context(), "other")
	wantErr(t, err, ErrDenied)
	runCommand(t, server, "acl", "setuser", "locker", "+@scripting")
	release(t, acquire(t, m, "other"))
}

// A request that arrives after the release of its lease would leave a lock.
func TestManager_leaves_no_locks_behind(t *testing.T) {
	t.Parallel()
	const leases, callers = 10_000, 16
	s := startMasters(t, 3)
	m := s.open(t, longLeases)
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := range leases / callers {
				if err := <-acquireAsync(t.Context(), m, fmt.Sprint(caller, "-", i)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	must(t, m.Close(t.Context())) // also waits for requests in the background
	for i, master := range s {
		locks := locksOn(t, master.ControlClient(t))
		if len(locks) > 0 {
			t.Errorf("master %d: got locks %v; want none", i, locks)
		}
	}
}
