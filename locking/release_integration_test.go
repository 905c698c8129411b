//go:build integration

package locking

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// shortReadTimeout ends a request before opTimeout does, but is still enough for the requests before a fault.
const shortReadTimeout = opTimeout - 500*time.Millisecond

// The masters execute the request, and its replies come too late.
func TestAcquire_releases_what_it_may_have_got_without_a_reply(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		masters, withoutReply int
		kind                  Option
		want                  error
	}{
		"the only master": {masters: 1, withoutReply: 1, want: ErrUnavailable},
		"a permit":        {masters: 1, withoutReply: 1, want: ErrUnavailable, kind: WithPlaces(3)},
		"two of three":    {masters: 3, withoutReply: 2, want: ErrUnavailable},
		"one of three":    {masters: 3, withoutReply: 1}, // the lease is granted and released without it
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, test.masters)
			clients := s.clients(t)
			var links []*link
			for i, master := range s {
				links = append(links, addLink(clients[i]))
				release(t, acquire(t, masterServers{master}.open(t, longLeases), "loads the scripts"))
			}
			m := openOn(t, longLeases, clients...)

			for _, l := range links[:test.withoutReply] {
				l.set(awayAfterOneRequest)
			}
			wantErr(t, <-acquireAsync(t.Context(), m, "r", test.kind), test.want)
			first := s[0].ControlClient(t)
			testinfra.Eventually(t, "the request is executed", func() bool { return len(first.Keys(t.Context(), "*grant:{r}*").Val()) == 1 })

			for i, master := range s {
				links[i].set(healthy)
				awaitNoLocks(t, master)
			}
		})
	}
}

// A stopped server executes the requests that it has received when it continues.
func TestLock_is_free_when_a_stopped_master_resumes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	options := server.Options()
	options.ReadTimeout = shortReadTimeout
	client := redis.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	m := openOn(t, longLeases, client)
	release(t, acquire(t, m, "connects"))

	must(t, server.Pause())
	_, err := m.Acquire(t.Context(), "r")
	must(t, server.Resume())
	wantErr(t, err, ErrUnavailable)
	control := server.ControlClient(t)
	testinfra.Eventually(t, "the request is executed", func() bool { return control.Exists(t.Context(), m.space.LockGrant("r")).Val() == 1 })
	release(t, acquire(t, masterServers{server}.open(t, longLeases), "r", WithWait(longLeases.TTL/10)))
}

func TestRelease_continues_in_the_background(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		fault func(*testing.T, *redistest.Server, *faultproxy.Proxy) (end func())
		want  error
	}{
		"after an outage": {want: ErrUnavailable, fault: func(_ *testing.T, _ *redistest.Server, proxy *faultproxy.Proxy) func() {
			proxy.ResetCommands()
			return proxy.Heal
		}},
		"after a hang": {want: ErrUnavailable, fault: func(_ *testing.T, _ *redistest.Server, proxy *faultproxy.Proxy) func() {
			proxy.BlackHole(faultproxy.Both)
			return proxy.Heal
		}},
		"after a refusal": {want: ErrDenied, fault: func(t *testing.T, server *redistest.Server, _ *faultproxy.Proxy) func() {
			runCommand(t, server, "acl", "setuser", "locker", "-@scripting")
			return func() { runCommand(t, server, "acl", "setuser", "locker", "+@scripting") }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithUser("locker", "on", ">pw", "+@all", "~*"))
			proxy := faultproxy.Start(t, server.Addr())
			client := redis.NewClient(&redis.Options{
				Addr: proxy.Addr(), Username: "locker", Password: "pw", MaxRetries: -1, ReadTimeout: shortReadTimeout,
			})
			t.Cleanup(func() { _ = client.Close() })
			lease := acquire(t, openOn(t, longLeases, client), "r")
			end := test.fault(t, server, proxy)
			wantErr(t, lease.Release(t.Context()), test.want)
			end()
			awaitNoLocks(t, server)
		})
	}
}

func TestRelease_bounds_its_retries_to_an_unavailable_master(t *testing.T) {
	t.Parallel()
	const leases = 100
	s := startMasters(t, 3)
	clients := s.clients(t)
	requests := countRoundTrips(clients[0])
	toFirst := addLink(clients[0])
	m := openOn(t, longLeases, clients...)
	var held []*Lease
	for i := range leases {
		held = append(held, acquire(t, m, fmt.Sprint(i)))
	}
	control := s[0].ControlClient(t)
	testinfra.Eventually(t, "the first master has all locks", func() bool { return len(locksOn(t, control)) == leases })

	toFirst.set(unreachable)
	requests.Store(0)
	for _, lease := range held {
		release(t, lease)
	}
	<-time.After(20 * firstDelay) // each lease would try four more times meanwhile
	if n := requests.Load(); n > 2*leases {
		t.Errorf("got %d requests for %d releases; want at most twice as many", n, leases)
	}

	toFirst.set(healthy)
	awaitNoLocks(t, s[0])
}
