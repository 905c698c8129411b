//go:build integration

package locking

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// locksOn returns the keys of all locks and places on a server.
func locksOn(t *testing.T, server *redis.Client) (found []string) {
	t.Helper()
	for _, pattern := range []string{"*:lock:*", "*:limit:*"} {
		keys, err := server.Keys(t.Context(), pattern).Result()
		wantErr(t, err, nil)
		found = append(found, keys...)
	}
	return found
}

// The masters execute the request, and its replies come too late.
func TestAcquire_releases_what_it_may_have_got_without_a_reply(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		masters, withoutReply int
		kind                  Option
		want                  error
	}{
		"the only master": {masters: 1, withoutReply: 1, want: ErrUnavailable},
		"a place":         {masters: 1, withoutReply: 1, want: ErrUnavailable, kind: WithPlaces(3)},
		"two of three":    {masters: 3, withoutReply: 2, want: ErrUnavailable},
		"one of three":    {masters: 3, withoutReply: 1}, // the lease is granted and released without it
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, test.masters)
			var clients []redis.UniversalClient
			var faults []*atomic.Int32
			for _, master := range s {
				fault := new(atomic.Int32)
				client := dial(t, master.Addr())
				client.AddHook(disturbed(fault))
				clients = append(clients, client)
				faults = append(faults, fault)
			}
			m := openOn(t, longLeases, clients...)
			for _, master := range s {
				release(t, acquire(t, masterServers{master}.open(t, longLeases), "loads the scripts"))
			}
			for _, fault := range faults[:test.withoutReply] {
				fault.Store(awayAfterOneRequest)
			}
			wantErr(t, <-acquireAsync(t.Context(), m, "r", test.kind), test.want)
			first := s[0].ControlClient(t)
			eventually(t, "the request is executed", func() bool { return len(first.Keys(t.Context(), "*grant:{r}*").Val()) == 1 })
			for i, master := range s {
				faults[i].Store(healthy)
				control := master.ControlClient(t)
				eventually(t, "the master has no lock", func() bool { return len(locksOn(t, control)) == 0 })
			}
		})
	}
}

// A stopped server executes the requests that it has received when it goes on.
func TestLock_is_free_when_a_stopped_master_goes_on(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	options := server.Options()
	options.ReadTimeout = 200 * time.Millisecond
	client := redis.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	m := openOn(t, longLeases, client)
	release(t, acquire(t, m, "connects"))

	wantErr(t, server.Pause(), nil)
	_, err := m.Acquire(t.Context(), "r")
	wantErr(t, server.Resume(), nil)
	wantErr(t, err, ErrUnavailable)
	control := server.ControlClient(t)
	eventually(t, "the request is executed", func() bool { return control.Exists(t.Context(), m.space.LockGrant("r")).Val() == 1 })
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
				Addr: proxy.Addr(), Username: "locker", Password: "pw", MaxRetries: -1, ReadTimeout: 600 * time.Millisecond,
			})
			t.Cleanup(func() { _ = client.Close() })
			lease := acquire(t, openOn(t, longLeases, client), "r")
			end := test.fault(t, server, proxy)
			wantErr(t, lease.Release(t.Context()), test.want)
			end()
			control := server.ControlClient(t)
			eventually(t, "the lock is released", func() bool { return len(locksOn(t, control)) == 0 })
		})
	}
}

func TestRelease_sends_a_master_that_is_away_one_request_at_a_time(t *testing.T) {
	t.Parallel()
	const leases = 100
	s := startMasters(t, 3)
	clients := s.clients(t)
	var fault atomic.Int32
	var requests atomic.Int64
	clients[0].AddHook(commandHook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		requests.Add(1)
		return disturbed(&fault)(ctx, cmds, send)
	}))
	m := openOn(t, longLeases, clients...)
	var held []*Lease
	for i := range leases {
		held = append(held, acquire(t, m, fmt.Sprint(i)))
	}
	control := s[0].ControlClient(t)
	eventually(t, "the first master has all locks", func() bool { return len(locksOn(t, control)) == leases })

	fault.Store(unreachable)
	requests.Store(0)
	for _, lease := range held {
		release(t, lease)
	}
	<-time.After(20 * firstPause) // each lease would try four more times meanwhile
	if n := requests.Load(); n > 2*leases {
		t.Errorf("got %d requests for %d releases", n, leases)
	}
	fault.Store(healthy)
	eventually(t, "all locks are released", func() bool { return len(locksOn(t, control)) == 0 })
}

// An outage may be longer than the TTL, and a released lock must not stay in memory for long.
func TestLock_leaves_its_history_for_an_hour(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m, other, control := s.open(t, longLeases), s.open(t, longLeases), s[0].ControlClient(t)
	k := keysOf(m.space, "r", noPlace)
	wantAnHour := func(after string) {
		t.Helper()
		for _, key := range []string{k.grant, k.fence} {
			if ttl := control.TTL(t.Context(), key).Val(); ttl > time.Hour || ttl < 59*time.Minute {
				t.Errorf("after %s: %s lives for %v; want an hour", after, key, ttl)
			}
		}
	}
	lease := acquire(t, m, "r")
	wantAnHour("the grant")
	_, err := other.Acquire(t.Context(), "r", WithWait(0))
	wantErr(t, err, ErrNotAcquired)
	wantAnHour("a refusal")
	runCommand(t, s[0], "expire", k.grant, 60)
	runCommand(t, s[0], "expire", k.fence, 60)
	wantErr(t, lease.Renew(t.Context()), nil)
	wantAnHour("a renewal")
	release(t, lease)
	wantAnHour("the release")
}

func TestFollows_is_true_after_an_outage_that_is_longer_than_the_TTL(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	client, proxy := behindProxy(t, s[0])
	m := openOn(t, longLeases, client)
	lost := acquire(t, m, "r", WithTTL(MinTTL))
	proxy.ResetCommands()
	control := s[0].ControlClient(t)
	eventually(t, "the lock expires", func() bool { return len(locksOn(t, control)) == 0 })
	proxy.Heal()
	if !acquire(t, m, "r", Again(lost)).Follows(lost) {
		t.Error("Follows is false, though nobody else had the lock")
	}
}
