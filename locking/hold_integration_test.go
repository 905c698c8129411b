//go:build integration

package locking

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// awaitCopies returns when this many masters have the hold.
func awaitCopies(t *testing.T, m *Manager, g hold.Grant, masters int) {
	t.Helper()
	testinfra.Eventually(t, "the masters have the hold", func() bool {
		all, err := m.List(t.Context())
		return err == nil && len(all) == 1 && all[0].token == g.Token && all[0].Masters == masters
	})
}

func TestHoldOutlivesItsProcess(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		for name, kind := range map[string]Option{"lock": aLock, "limit": WithPlaces(1)} {
			c := hold.Claim{Name: name, ID: "first"}
			first, other := open(), open()
			g := keep(t, first, c, kind)
			must(t, first.Close(t.Context()))

			_, err := other.Acquire(t.Context(), c.Name, kind, noWait)
			wantErr(t, err, ErrNotAcquired)
			if found, err := other.holds().Find(t.Context(), c); err != nil || found != g {
				t.Fatalf("found %+v, %v; want %+v", found, err, g)
			}
			lease, err := other.holds().Check(t.Context(), c, g)
			must(t, err)
			if lease.Fence() != g.Fence || lease.ID() != g.Token || lease.Resource() != c.Name {
				t.Errorf("got a lease with the fencing token %d and the id %s; want those of %+v", lease.Fence(), lease.ID(), g)
			}
			release(t, lease)
			must(t, checkHold(t.Context(), other, c, g))

			waiter := startWaiter(t, open(), c.Name, kind)
			must(t, other.holds().Release(t.Context(), c, g))
			must(t, <-waiter)
			must(t, other.holds().Release(t.Context(), c, g)) // as after a lost report
			wantErr(t, checkHold(t.Context(), other, c, g), hold.ErrNotHeld)
			if next := acquire(t, other, c.Name, kind); next.Fence() <= g.Fence {
				t.Errorf("got the fencing token %d after %d; want a higher one", next.Fence(), g.Fence)
			}
		}
	})
}

func TestHoldThatIsGrantedAfterItsReleaseKeepsNoLock(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		for name, kind := range map[string]Option{"lock": aLock, "limit": WithPlaces(1)} {
			late := hold.Claim{Name: name, ID: "granted after the release"}
			must(t, m.holds().Release(t.Context(), late, hold.Grant{}))
			_, err := m.holds().Keep(t.Context(), acquire(t, m, name, kind), late, aRun)
			wantErr(t, err, hold.ErrNotHeld)
			_, err = m.holds().Find(t.Context(), late)
			wantErr(t, err, hold.ErrEnded)

			unreported := hold.Claim{Name: name, ID: "granted, but not reported"}
			keep(t, m, unreported, kind)
			must(t, m.holds().Release(t.Context(), unreported, hold.Grant{}))
			acquire(t, m, name, kind)
		}
	})
}

func TestHoldOfTwoAttemptsIsOnePermit(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		keep(t, m, aClaim, WithPlaces(2))
		keep(t, m, aClaim, WithPlaces(2))
		acquire(t, m, "r", WithPlaces(2))
	})
}

func TestHoldThatWasLostLeavesTheNextHolderAlone(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		lost := keep(t, m, aClaim)
		running, err := m.holds().Check(t.Context(), aClaim, lost)
		must(t, err)
		all, err := m.List(t.Context())
		must(t, err)
		awaitCopies(t, m, lost, all[0].Of)
		all, err = m.List(t.Context())
		must(t, err)
		if held := all[0]; held.RunID != aRun.RunID || held.Holder != "workflow" || held.Fence != lost.Fence || held.TTL < holdTTL-time.Hour {
			t.Errorf("got %+v; want the workflow's hold", held)
		}
		must(t, m.ForceRelease(t.Context(), all[0]))

		next := hold.Claim{Name: "r", ID: "next"}
		g := keep(t, m, next)
		wantErr(t, running.Renew(t.Context()), ErrNotHeld)
		wantErr(t, running.Err(), ErrLost)
		_, err = m.holds().Find(t.Context(), aClaim)
		wantErr(t, err, hold.ErrNotHeld)
		wantErr(t, checkHold(t.Context(), m, aClaim, lost), hold.ErrNotHeld)
		for range 2 {
			wantErr(t, m.holds().Release(t.Context(), aClaim, lost), hold.ErrNotHeld)
		}
		must(t, checkHold(t.Context(), m, next, g))
		if m.lostLeases("gone") != 2 {
			t.Errorf("counted %d losses; want one for each release", m.lostLeases("gone"))
		}
	})
}

func TestHoldersAreAllHoldsOfALimit(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		grants := map[hold.Grant]bool{}
		for _, id := range []string{"a", "b", "c"} {
			grants[keep(t, m, hold.Claim{Name: "r", ID: id}, WithPlaces(4))] = true
		}
		acquire(t, m, "r", WithPlaces(4))
		holders, err := m.holds().Holders(t.Context(), "r", 4)
		must(t, err)
		if len(holders) != len(grants) {
			t.Fatalf("got %+v; want %v", holders, grants)
		}
		for _, h := range holders {
			if !grants[h.Grant] || h.Run != aRun || h.IsStray {
				t.Errorf("got %+v; want one of %v", h, grants)
			}
		}
		must(t, m.holds().Free(t.Context(), "r", holders[0]))
		acquire(t, m, "r", WithPlaces(4))
	})
}

func TestHoldersDoesNotReadEachPermitOfAHugeLimit(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	g := keep(t, s.open(t, longLeases), aClaim, WithPlaces(4))

	// This client ignores the deadlines of contexts, so the bound is a count and not a time.
	client := redis.NewClient(&redis.Options{Addr: s[0].Addr(), ReadTimeout: testTimeout})
	t.Cleanup(func() { _ = client.Close() })
	const maxReads = 2 * maxCountedPermits // the batch with the hold, and a free one
	reads := 0
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if cmds[0].Name() == "get" {
			reads += len(cmds)
		}
		if reads > maxReads {
			return fmt.Errorf("got %d reads; want at most %d", reads, maxReads)
		}
		return send(context.WithoutCancel(ctx), cmds)
	}))
	holders, err := openOn(t, longLeases, client).holds().Holders(t.Context(), aClaim.Name, 1<<30)
	must(t, err)
	if len(holders) != 1 || holders[0].Grant != g {
		t.Errorf("got %+v; want %v", holders, g)
	}
}

func TestHoldCheckRenewsItAndRestoresCopies(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	m := s.open(t, longLeases)
	g := keep(t, m, aClaim)
	awaitCopies(t, m, g, 3)
	for _, master := range s { // in the end, no master has its first copy
		runCommand(t, master, "flushall")
		must(t, checkHold(t.Context(), m, aClaim, g))
		awaitCopies(t, m, g, 3)
	}

	keys := []string{m.space.Lock("r"), m.space.Hold("r", aClaim.ID)}
	for _, key := range keys {
		runCommand(t, s[0], "expire", key, 3600)
	}
	must(t, checkHold(t.Context(), m, aClaim, g))
	control := s[0].ControlClient(t)
	for _, key := range keys {
		testinfra.Eventually(t, key+" is renewed", func() bool { return control.TTL(t.Context(), key).Val() > holdTTL-time.Hour })
	}

	runCommand(t, s[0], "flushall")
	runCommand(t, s[1], "flushall")
	wantErr(t, checkHold(t.Context(), m, aClaim, g), hold.ErrNotHeld)
}

func TestHoldOnAMasterThatMissedTheReleaseIsStray(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	m := s.open(t, longLeases)
	stray := keep(t, m, aClaim)
	awaitCopies(t, m, stray, 3)
	clients := s.clients(t)
	clients[0] = dial(t, loopback.Address(deadPort(t)))
	must(t, openOn(t, longLeases, clients...).holds().Release(t.Context(), aClaim, stray))

	holders, err := m.holds().Holders(t.Context(), "r", 0)
	must(t, err)
	if len(holders) != 1 || !holders[0].IsStray {
		t.Errorf("got %+v; want one stray hold", holders)
	}
	next := keep(t, m, hold.Claim{Name: "r", ID: "next"})
	awaitCopies(t, m, next, 3)
}

func TestHoldIsReleasedLaterOnAMasterThatWasDown(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	clients, proxies := s.behindProxies(t)
	m := openOn(t, longLeases, clients...)
	g := keep(t, m, aClaim)
	awaitCopies(t, m, g, 3)
	proxies[0].ResetCommands()
	must(t, m.holds().Release(t.Context(), aClaim, g))
	q := m.masters.(*quorum)
	down := &q.masters[0].leftovers
	testinfra.Eventually(t, "the request to the master has failed", func() bool {
		down.mu.Lock()
		defer down.mu.Unlock()
		return len(down.locks) > 0
	})
	_, _ = holds{quorum: q}.releaseNowOrLater(t.Context(), q.masters[0], []string{m.space.Hold(aClaim.Name, aClaim.ID)})
	down.mu.Lock()
	if len(down.locks) != 1 {
		t.Errorf("got %d leftovers after a repeated release; want 1", len(down.locks))
	}
	down.mu.Unlock()
	proxies[0].Heal()
	awaitNoLocks(t, s[0])
}

func TestHoldLeaseSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithPersistence())
	m := masterServers{server}.open(t, shortLeases)
	g := keep(t, m, aClaim)
	running, err := m.holds().Check(t.Context(), aClaim, g)
	must(t, err)
	ordinary := acquire(t, m, "other")

	server.Kill()
	<-ordinary.Context().Done()
	must(t, running.Err())
	wantErr(t, checkHold(t.Context(), m, aClaim, g), ErrUnavailable)
	server.MustRestart(t)
	testinfra.Eventually(t, "the hold is back", func() bool { return running.Renew(t.Context()) == nil })

	runCommand(t, server, "flushall")
	<-running.Context().Done()
	wantErr(t, running.Err(), ErrLost)
}

func TestHoldNeedsOnlyTheRuleOfLockMasters(t *testing.T) {
	t.Parallel()
	page, err := redistest.ReadACL("../docs/acl.md")
	must(t, err)
	rule := regexp.MustCompile(`user locks on >SECRET (.*)`).FindSubmatch(page)[1]
	server := redistest.Start(t, redistest.WithUser("locks", strings.Fields("on >secret "+string(rule))...))
	m := openOn(t, longLeases, clientAs(t, server, "locks", "secret"))

	g := keep(t, m, aClaim, WithPlaces(2))
	_, err = m.holds().Find(t.Context(), aClaim)
	must(t, err)
	_, err = m.holds().Holders(t.Context(), "r", 2)
	must(t, err)
	must(t, m.holds().Release(t.Context(), aClaim, g))
	other := keep(t, m, hold.Claim{Name: "r", ID: "other"})
	must(t, m.holds().Free(t.Context(), "r", hold.Holder{Grant: other}))
}

func TestHoldOfALostLeaseLeavesTheNextHolderAlone(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	lost := acquire(t, m, "r")
	s.deleteLock(t, lost)
	next := acquire(t, s.open(t, longLeases), "r")
	_, err := m.holds().Keep(t.Context(), lost, aClaim, aRun)
	wantErr(t, err, hold.ErrNotHeld)
	must(t, next.Renew(t.Context()))
}

// A request that restores a copy can arrive after its hold was freed and granted again.
func TestHoldIsNotRestoredOverANewerOne(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m, control := s.open(t, longLeases), s[0].ControlClient(t)
	old := keep(t, m, aClaim)
	oldValue := control.Get(t.Context(), m.space.Lock("r")).Val()
	runCommand(t, s[0], "del", m.space.Lock("r"))
	next := hold.Claim{Name: "r", ID: "next"}
	g := keep(t, m, next)

	l := m.holds().(holds).lockOf(aClaim, old)
	_, err := l.run(t.Context(), 0, "restore", oldValue, old.Fence, l.grantKey, "", 1)
	must(t, err)
	must(t, checkHold(t.Context(), m, next, g))
}

func TestHoldReleaseWakesAWaiterOnlyIfItFreesSomething(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	client := dial(t, s[0].Addr())
	var scripts int
	var woken []any // the queues
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		switch cmds[0].Name() {
		case "evalsha":
			scripts++
		case "zadd":
			woken = append(woken, cmds[0].Args()[1])
		}
		return send(ctx, cmds)
	}))
	holder, releaser := s.open(t, longLeases), openOn(t, longLeases, client)
	for name, test := range map[string]struct {
		kind                 Option
		isUnreported, isGone bool
		wantScripts          int
		wantErr              error
	}{
		"a lock":              {wantScripts: 1},
		"a permit":            {kind: WithPlaces(2), wantScripts: 1},
		"an unreported grant": {isUnreported: true, wantScripts: 1},
		"a lost lock":         {isGone: true, wantScripts: 1, wantErr: hold.ErrNotHeld},
		// The second script names the lock, so a Cluster rejects it if the lock is still on another master.
		"an unreported grant whose lock is not there": {isUnreported: true, isGone: true, wantScripts: 2},
	} {
		c := hold.Claim{Name: name, ID: "first"}
		g := keep(t, holder, c, test.kind)
		k := keysOf(holder.space, name, g.Permit)
		want := []any{k.queue}
		if test.isGone {
			runCommand(t, s[0], "del", k.lock)
			want = nil
		}
		if test.isUnreported {
			g = hold.Grant{}
		}
		scripts, woken = 0, nil
		wantErr(t, releaser.holds().Release(t.Context(), c, g), test.wantErr)
		if !slices.Equal(woken, want) || scripts != test.wantScripts {
			t.Errorf("%s: got %d scripts, and wake-ups in %q; want %d and %q", name, scripts, woken, test.wantScripts, want)
		}
		_, err := holder.holds().Find(t.Context(), c)
		wantErr(t, err, hold.ErrEnded)
	}
}

func TestHoldReleaseSendsNoSecondScriptAfterAnError(t *testing.T) {
	t.Parallel()
	client := dial(t, loopback.Address(deadPort(t)))
	trips := countRoundTrips(client)
	addLink(client).set(unreachable)
	wantErr(t, openOn(t, longLeases, client).holds().Release(t.Context(), aClaim, hold.Grant{}), ErrUnavailable)
	if got := trips.Load(); got != 1 {
		t.Errorf("got %d requests; want 1", got)
	}
}
