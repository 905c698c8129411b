package locking

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// holdOf returns the hold into which a claim turns a lock, and its stored holder.
func (e *embeddedQuorum) holdOf(l *quorumLock, claimID string) (*holdLock, holder) {
	h := &holdLock{quorum: e.quorum, keys: []string{e.space.Hold("r", claimID), l.keys.lock}, grantKey: l.keys.grant, token: newToken()}
	return h, holder{Fence: l.fence, Hold: &aRun}
}

// keep turns a lock into a hold, and returns when all masters have answered.
func (e *embeddedQuorum) keep(l *quorumLock, claimID string) (*holdLock, error) {
	defer e.tasks.Wait()
	h, stored := e.holdOf(l, claimID)
	return h, h.keep(e.ctx(), l, stored)
}

func (e *embeddedQuorum) mustKeep(l *quorumLock, claimID string) *holdLock {
	e.t.Helper()
	h, err := e.keep(l, claimID)
	must(e.t, err)
	return h
}

func (e *embeddedQuorum) check(h *holdLock) error {
	defer e.tasks.Wait()
	_, err := h.check(e.ctx())
	return err
}

// releaseHold releases a hold on master i, and reports whether that master says that it was held until then.
func (e *embeddedQuorum) releaseHold(h *holdLock, i int) (wasHeld bool) {
	e.t.Helper()
	text, err := releaseHold(e.ctx(), e.masters[i], h.keys)
	must(e.t, err)
	return parseRecord(text).token == h.token
}

func TestKeep_releases_the_lease_on_a_master_that_has_missed_it(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	l := e.acquire()
	e.holdBack(2)
	e.mustKeep(l, "first")
	e.wantOnMasters(l, 0)
}

func TestKeep_gives_the_hold_to_a_master_whose_vote_came_late(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	l := e.acquire()
	must(t, e.servers[2].Set(e.keys.grant, fmt.Sprint(l.token, l.text, l.fence+1)))
	h := e.mustKeep(l, "first")
	e.setFault(unreachable, 0)
	must(t, e.check(h))
}

func TestKeep_takes_one_round_trip(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 1)
	e.loadHoldScript()
	l, trips := e.acquire(), 0
	e.masters[0].client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if strings.HasPrefix(cmds[0].Name(), "eval") {
			trips++
		}
		return send(ctx, cmds)
	}))
	e.mustKeep(l, "first")
	if trips != 1 {
		t.Errorf("got %d round trips; want 1", trips)
	}
}

func TestKeep_revokes_a_request_for_the_lease_that_is_still_in_flight(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 1)
	l, deliver := e.acquireOnRetry(claim{keys: e.keys})
	e.releaseHold(e.mustKeep(l, "first"), 0)
	deliver()
	e.wantOnMasters(l, 0)
}

// The hold would have a lower fencing token than the holder before it.
func TestKeep_that_is_very_slow_completes_no_hold_after_another_holder(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 5)
	e.setFault(unreachable, 3, 4)
	l := e.lock(claim{keys: e.keys}).(*quorumLock)
	deliverRequest := e.holdBack(2)
	wantErr(t, e.request(l), ErrUnavailable)
	must(t, e.request(l))
	deliverKeep := e.holdBack(2)
	e.loadHoldScript()
	h, err := e.keep(l, "first")
	wantErr(t, err, ErrUnavailable)

	e.setFaultOfAll(healthy)
	e.servers[2].Del(e.keys.lock) // the lease expires
	e.release(e.acquire())
	deliverRequest()
	deliverKeep()
	wantErr(t, e.check(h), errGone)
}

func (e *embeddedQuorum) loadHoldScript() {
	for _, server := range e.servers {
		must(e.t, holdScript.Load(e.ctx(), dial(e.t, server.Addr())).Err())
	}
}

func TestKeep_of_an_earlier_attempt_leaves_the_permit_of_a_later_one_alone(t *testing.T) {
	t.Parallel()
	m, _ := openEmbedded(t)
	ofEarlier := acquire(t, m, "r", WithPlaces(2))
	g := keep(t, m, aClaim, WithPlaces(2))
	_, err := m.holds().Keep(t.Context(), ofEarlier, aClaim, aRun)
	wantErr(t, err, hold.ErrNotHeld)
	must(t, checkHold(t.Context(), m, aClaim, g))
}

func TestHold_is_not_called_lost_if_the_next_one_overtakes_its_release(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	first := e.mustKeep(e.acquire(), "first")
	e.releaseHold(first, 0)
	e.releaseHold(first, 1)
	next := e.mustKeep(e.acquire(), "next")
	if !e.releaseHold(first, 2) {
		t.Error("the master that got the release last reports a lost hold")
	}
	e.setFault(unreachable, 0)
	must(t, e.check(next)) // it has replaced the first hold, and the release has left it alone
}

func TestHold_is_not_called_lost_if_a_sweep_overtakes_its_release(t *testing.T) {
	t.Parallel()
	for isStray, want := range map[bool]error{true: nil, false: hold.ErrNotHeld} {
		m, _ := openEmbedded(t)
		g := keep(t, m, aClaim)
		must(t, m.holds().Free(t.Context(), "r", hold.Holder{Grant: g, IsStray: isStray}))
		wantErr(t, m.holds().Release(t.Context(), aClaim, g), want)
	}
}

func TestHold_is_not_restored_after_ForceRelease(t *testing.T) {
	t.Parallel()
	e := newWarmQuorum(t, 3)
	h := e.mustKeep(e.acquire(), "first")
	e.setFault(unreachable, 0, 1) // the operator's requests to these are still in flight
	_ = e.forceRelease(e.ctx(), e.keys, h.token)
	e.setFaultOfAll(healthy)
	must(t, e.check(h))
	if e.servers[2].Exists(e.keys.lock) {
		t.Error("the check has restored the hold")
	}
}
