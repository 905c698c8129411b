//go:build integration

package locking

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// Each test in this file creates the order of events that one promise is for. In the stress tests that order
// is rare.

// A gets no more replies of its masters. When its lock has expired there, B gets it.
//
// Promise: lease-ends-first
func TestPromise_a_lease_ends_before_another_holds_it(t *testing.T) {
	t.Parallel()
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, masters)
			clients, proxies := s.behindProxies(t)
			first := acquireShortest(t, openOn(t, shortLeases, clients...), "r")
			for _, proxy := range proxies {
				proxy.BlackHole(faultproxy.Both)
			}
			second := acquire(t, s.open(t, longLeases), "r")
			wantErr(t, first.Err(), ErrLost)
			release(t, second)
		})
	}
}

// The counter of master 0 is far ahead. Masters 0 and 1 grant the second lease, with a fencing token from it.
// Masters 1 and 2 grant the third lease, which needs a higher one.
func TestPromise_a_majority_stores_each_fencing_token(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	first := acquire(t, s.open(t, longLeases), "r")
	release(t, first)
	ahead := first.Fence() + uint64(time.Hour.Microseconds())
	runCommand(t, s[0], "zadd", first.manager.space.Fence("r"), "gt", ahead, fenceMember)

	s[2].Kill()
	second := acquire(t, s.open(t, longLeases), "r")
	release(t, second)
	wantHigherFence(t, second.Fence(), ahead)

	s[2].MustRestart(t)
	s[0].Kill()
	third := acquire(t, s.open(t, longLeases), "r")
	release(t, third)
	wantHigherFence(t, third.Fence(), second.Fence())
	s[0].MustRestart(t) // the Managers need it when they close
}

// B reads the clocks of the masters over a slow connection, so they seem to be behind. Then A gets a lease, the
// masters lose their counters, and B gets the next lease.
//
// Promise: fences-rise
func TestPromise_fencing_tokens_rise_after_a_flush_although_a_process_read_the_clocks_late(t *testing.T) {
	t.Parallel()
	const replyDelay = time.Second
	for name, test := range map[string]struct {
		masters    int
		flushAfter time.Duration // since the grant
	}{
		"one master, flushed at once":        {masters: 1},
		"three masters, flushed after 0.1 s": {masters: 3, flushAfter: 100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, test.masters)
			clients := s.clients(t)
			for _, client := range clients {
				client.AddHook(delayClockReplies(replyDelay))
			}
			a, b := s.open(t, longLeases), openOn(t, longLeases, clients...)
			release(t, acquire(t, b, "reads the clocks"))

			first := acquire(t, a, "r")
			pause(test.flushAfter)
			for _, master := range s {
				runCommand(t, master, "flushall")
			}
			second := acquire(t, b, "r")
			wantHigherFence(t, second.Fence(), first.Fence())
		})
	}
}

// delayClockReplies delays the replies to the pipeline of queryProcess.
func delayClockReplies(delay time.Duration) redistest.Hook {
	return func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		err := send(ctx, cmds)
		if cmds[0].Name() == "info" {
			pause(delay)
		}
		return err
	}
}

// acquireAfterRestart has B request a lock that A holds on masters 0 and 1, after master 1 has lost it in a
// restart. Masters 1 and 2 are a majority for B, which is connected to all since before the restart.
func acquireAfterRestart(t *testing.T, s masterServers, b *Manager) error {
	t.Helper()
	release(t, acquire(t, b, "other")) // when no master is in quarantine
	s[2].Kill()
	held := acquire(t, s.open(t, longLeases), "r")
	s[2].MustRestart(t)
	s[1].MustRestart(t)
	for name, value := range map[string]string{"appendonly": "yes", "appendfsync": "always", "no-appendfsync-on-rewrite": "no"} {
		runCommand(t, s[1], "config", "set", name, value) // data is safe from now on, but not since the restart
	}
	lease, err := b.Acquire(t.Context(), "r", noWait)
	if held.Err() != nil {
		t.Fatalf("the first lease ended: %v", held.Err())
	}
	if err == nil {
		release(t, lease)
	}
	return err
}

func wantQuarantine(t *testing.T, err error) {
	t.Helper()
	wantErr(t, err, ErrNotAcquired)
	wantText(t, err, "Quarantine")
}

func TestPromise_a_restarted_master_has_no_vote(t *testing.T) {
	t.Parallel()
	const slowRestart = 5 * time.Second // the quarantine has to outlast the steps after the restart
	for name, quarantine := range map[string]time.Duration{"in quarantine": slowRestart, "without quarantine": noQuarantine} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 3)
			opts := shortLeases
			opts.Quarantine = quarantine
			err := acquireAfterRestart(t, s, s.open(t, opts))
			if quarantine < 0 {
				must(t, err) // shows that the quarantine is needed
			} else {
				wantQuarantine(t, err)
			}
		})
	}
}

// acquireShortest returns a lease with the shortest TTL that the machine allows: a request has only half of that time.
func acquireShortest(t *testing.T, m *Manager, resource string) *Lease {
	t.Helper()
	for ttl := shortLeases.TTL; ; ttl *= 2 {
		lease, err := m.Acquire(t.Context(), resource, WithTTL(ttl))
		if !errors.Is(err, ErrUnavailable) || ttl/2 >= opTimeout {
			must(t, err)
			return lease
		}
	}
}
