//go:build integration && nightly

package locking

import (
	"fmt"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// openOnCluster returns a manager on a new Cluster, its client, and a function that starts to move the slot of a name.
func openOnCluster(t *testing.T) (*Manager, *redis.ClusterClient, func(name string) *redistest.Migration) {
	cluster := redistest.StartCluster(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Nodes()[0].Addr()}, ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = client.Close() })
	return openOn(t, longLeases, client), client, func(name string) *redistest.Migration {
		slot, err := cluster.Slot(t.Context(), name)
		must(t, err)
		migration, err := cluster.BeginMigration(t.Context(), slot)
		must(t, err)
		return migration
	}
}

func TestMovingSlotKeepsOneHolderAndLeavesNoLock(t *testing.T) {
	t.Parallel()
	m, _, beginMigration := openOnCluster(t)
	for family, kind := range map[string]Option{"lock": aLock, "limit": WithPlaces(1)} {
		for keys := range 4 {
			name := fmt.Sprint(family, keys)
			held := acquire(t, m, name, kind, noWait)
			migration := beginMigration(name)
			_, err := migration.Move(t.Context(), keys)
			must(t, err)
			if _, err := m.Acquire(t.Context(), name, kind, noWait); err == nil {
				t.Fatalf("got a second holder of the %s after %d keys have moved", family, keys)
			}
			must(t, held.lock.renew(t.Context(), held.ttl))
			release(t, held)
			if next, err := m.Acquire(t.Context(), name, kind, noWait); err == nil {
				release(t, next)
			} else {
				wantErr(t, err, ErrUnavailable)
			}
			must(t, migration.Finish(t.Context()))
			release(t, acquire(t, m, name, kind))
		}
	}
}

func TestHoldIsNotReportedAsReleasedWhileOnlyItsRecordHasMoved(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	m, client, beginMigration := openOnCluster(t)
	keep(t, m, aClaim)
	migration := beginMigration(aClaim.Name)
	key := m.space.Hold(aClaim.Name, aClaim.ID)
	must(t, client.Set(ctx, key, client.GetDel(ctx, key).Val(), holdTTL).Err()) // a new key goes to the new master

	wantErr(t, m.holds().Release(ctx, aClaim, hold.Grant{}), ErrUnavailable)
	must(t, migration.Finish(ctx))
	must(t, m.holds().Release(ctx, aClaim, hold.Grant{}))
	release(t, acquire(t, m, "r", noWait))
}
