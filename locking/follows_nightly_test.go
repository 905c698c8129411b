//go:build integration && nightly

package locking

import (
	"fmt"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// A gets the lock and loses it, B may get it, and then A gets it again. Meanwhile something happens to all
// masters. If they may have forgotten a lease of B, Follows must be false.
func TestFollows_is_false_if_masters_may_have_forgotten_a_grant(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		// event is called before B gets the lock. It returns what happens afterwards.
		event   func(*testing.T, *redistest.Server, *faultproxy.Proxy) (after func())
		between bool // B gets the lock
		want    bool
	}{
		"nothing":                              {event: nothing, want: true},
		"nothing, B gets the lock":             {event: nothing, between: true},
		"connections break":                    {event: disconnect, want: true},
		"connections break, B gets the lock":   {event: disconnect, between: true},
		"a restart with an older snapshot":     {event: restart, between: true},
		"a restart with a full snapshot":       {event: restart},       // clients cannot know that it is full
		"a replica for a while":                {event: demoteBriefly}, // connections stay, but it may have lost data
		"a failover that loses the lease of B": {event: failOverToReplica, between: true},
		"a failover without lost data":         {event: failOverToReplica},
	} {
		for _, masters := range []int{1, 3} {
			t.Run(fmt.Sprintf("%d masters/%s", masters, name), func(t *testing.T) {
				t.Parallel()
				s := startMasters(t, masters)
				clients, proxies := s.behindProxies(t)
				a, b := openOn(t, longLeases, clients...), openOn(t, longLeases, clients...)
				release(t, acquire(t, a, "other")) // until a knows the masters' clocks, each issues another fencing token
				first := acquire(t, a, "r")
				for i := range masters { // Acquire waits only for a majority, and the next one may be another
					onMaster := &first.lock.(*quorumLock).onMaster[i]
					testinfra.Eventually(t, "each master has granted it", func() bool { return onMaster.vote.Load() != nil })
				}
				s.deleteLock(t, first)
				wantErr(t, first.Renew(t.Context()), ErrNotHeld)

				var after []func()
				for i, master := range s {
					after = append(after, test.event(t, master, proxies[i]))
				}
				if test.between {
					release(t, acquire(t, b, "r"))
				}
				for _, do := range after {
					do()
				}

				next := acquire(t, a, "r")
				if test.want { // a master that was slow to grant the first lease does not count, so all may have to respond
					testinfra.Eventually(t, "Follows is true", func() bool { return next.Follows(first) })
				} else if next.Follows(first) {
					t.Error("got Follows true; want false")
				}
			})
		}
	}
}

func nothing(*testing.T, *redistest.Server, *faultproxy.Proxy) func() { return func() {} }

func disconnect(_ *testing.T, _ *redistest.Server, proxy *faultproxy.Proxy) func() {
	return proxy.Reset
}

func restart(t *testing.T, master *redistest.Server, _ *faultproxy.Proxy) func() {
	t.Helper()
	runCommand(t, master, "save")
	return func() {
		master.Kill()
		master.MustRestart(t)
	}
}

func demoteBriefly(t *testing.T, master *redistest.Server, _ *faultproxy.Proxy) func() {
	t.Helper()
	return func() {
		runCommand(t, master, "replicaof", "127.0.0.1", deadPort(t))
		runCommand(t, master, "replicaof", "no", "one")
	}
}

func failOverToReplica(t *testing.T, master *redistest.Server, proxy *faultproxy.Proxy) func() {
	t.Helper()
	s := startReplica(t, master)
	s.stopReplication()
	return func() {
		master.Kill()
		s.promote(t)
		proxy.Redirect(s.Addr())
	}
}
