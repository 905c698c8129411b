//go:build integration

package locking

import (
	"testing"
	"time"
)

// An outage may be longer than the TTL, and a released lock must not stay in memory for long.
func TestLock_leaves_its_history_for_an_hour(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m, other := s.open(t, longLeases), s.open(t, longLeases)
	control := s[0].ControlClient(t)
	k := keysOf(m.space, "r", noPermit)
	wantAnHour := func(after string) {
		t.Helper()
		for _, key := range []string{k.grant, k.fence} {
			ttl := control.TTL(t.Context(), key).Val()
			if ttl > time.Hour || ttl < 59*time.Minute {
				t.Errorf("after %s: %s lives for %v; want an hour", after, key, ttl)
			}
		}
	}
	lease := acquire(t, m, "r")
	wantAnHour("the grant")
	_, err := other.Acquire(t.Context(), "r", noWait)
	wantErr(t, err, ErrNotAcquired)
	wantAnHour("a refusal")
	runCommand(t, s[0], "expire", k.grant, 60)
	runCommand(t, s[0], "expire", k.fence, 60)
	must(t, lease.Renew(t.Context()))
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
	awaitNoLocks(t, s[0]) // the lock expires
	proxy.Heal()
	next := acquire(t, m, "r", Again(lost))
	if !next.Follows(lost) {
		t.Error("Follows is false, though nobody else had the lock")
	}
}

func TestAgain_takes_the_same_permit(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m, other := s.open(t, longLeases), s.open(t, longLeases)
	owner := Owner{Task: "charge"}
	for name, kind := range map[string]Option{"lock": aLock, "permit": WithPlaces(1000)} {
		lost := acquire(t, m, "r", kind, WithOwner(owner))
		s.deleteLock(t, lost)
		wantErr(t, lost.Renew(t.Context()), ErrNotHeld)
		next := acquire(t, m, "r", Again(lost))
		if next.Place() != lost.Place() || !next.Follows(lost) {
			t.Errorf("%s: got permit %d after %d, and Follows %t; want the same permit, and true", name, next.Place(), lost.Place(), next.Follows(lost))
		}

		told := firstWaiting(t, other, Again(lost)) // it waits although other permits are free
		if told.Owner != owner {
			t.Errorf("%s: got a wait for %+v; want %+v", name, told.Owner, owner)
		}
		between := startWaiter(t, other, "r", Again(lost))
		release(t, next)
		must(t, <-between)
		last := acquire(t, m, "r", Again(next))
		if last.Follows(next) {
			t.Errorf("%s: Follows is true despite a grant in between", name)
		}
	}
}

// The snapshot has the first lease as the last grant, so only the restart shows that Redis may have forgotten one.
func TestFollows_is_false_after_a_restart_with_an_older_snapshot(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	first := acquire(t, m, "r")
	release(t, first)
	runCommand(t, s[0], "save")
	release(t, acquire(t, s.open(t, longLeases), "r"))
	s[0].Kill()
	s[0].MustRestart(t)
	if acquire(t, m, "r").Follows(first) {
		t.Error("Follows is true despite a grant in between")
	}
}
