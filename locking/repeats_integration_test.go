//go:build integration

package locking

import (
	"context"
	"testing"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

// delayRepeats makes the repetitions of a Manager wait for the returned function, which sends one to each master.
func delayRepeats(m *Manager) (send func()) {
	masters := m.masters.(*quorum).masters
	due, done := make(chan struct{}), make(chan struct{}, len(masters))
	for _, master := range masters {
		release := master.repeats.release
		master.repeats.delay = 0
		master.repeats.release = func(ctx context.Context, keys []string) error {
			<-due
			defer func() { done <- struct{}{} }()
			return release(context.WithoutCancel(ctx), keys)
		}
	}
	return func() {
		close(due)
		for range masters {
			<-done
		}
	}
}

func TestHoldWhoseReleaseWasLostIsReleasedAgain(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		for name, kind := range map[string]Option{"lock": aLock, "limit": WithPlaces(1)} {
			m, c := open(), hold.Claim{Name: name, ID: "first"}
			repeat := delayRepeats(m)
			g := keep(t, m, c, kind)
			must(t, m.holds().Release(t.Context(), c, g))
			m.tasks.Wait()

			l := m.holds().(holds).lockOf(c, g)
			for _, master := range l.masters { // as on a replica that has missed the release
				must(t, master.client.Set(t.Context(), l.keys[0], g.Token+l.keys[1], holdTTL).Err())
				must(t, master.client.Set(t.Context(), l.keys[1], g.Token, holdTTL).Err())
			}
			repeat()
			acquire(t, m, name, kind, noWait)
		}
	})
}

func TestHoldOfTheNextWorkflowSurvivesARepeatedRelease(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		repeat := delayRepeats(m)
		must(t, m.holds().Release(t.Context(), aClaim, keep(t, m, aClaim)))
		next := hold.Claim{Name: aClaim.Name, ID: "next"}
		g := keep(t, m, next)
		repeat()
		must(t, checkHold(t.Context(), m, next, g))
	})
}
