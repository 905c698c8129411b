//go:build unix

package redistest

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// Migration moves a slot from one master to another. Until Finish, the old master replies with ASK for keys that
// have moved; afterwards it replies with MOVED.
type Migration struct {
	slot     int
	from, to *Server
	toID     string
}

// BeginMigration prepares the migration of the slot to another master, and moves no key yet.
// Call Finish before any other change of the cluster.
func (c *Cluster) BeginMigration(ctx context.Context, slot int) (*Migration, error) {
	from, _, err := c.Owner(ctx, slot)
	if err != nil {
		return nil, err
	}
	to, _, err := c.Owner(ctx, (slot+slotCount/masterCount)%slotCount)
	if err != nil {
		return nil, err
	}
	fromID, err := from.clusterID(ctx)
	if err != nil {
		return nil, err
	}
	toID, err := to.clusterID(ctx)
	if err != nil {
		return nil, err
	}

	if err := to.do(ctx, "cluster", "setslot", slot, "importing", fromID); err != nil {
		return nil, err
	}
	if err := from.do(ctx, "cluster", "setslot", slot, "migrating", toID); err != nil {
		return nil, err
	}
	return &Migration{slot: slot, from: from, to: to, toID: toID}, nil
}

// Move migrates some of the slot's keys to the new master, and returns how many. The argument most limits their number.
func (m *Migration) Move(ctx context.Context, most int) (moved int, err error) {
	err = m.from.control(func(client *redis.Client) error {
		keys, err := client.ClusterGetKeysInSlot(ctx, m.slot, most).Result()
		if err != nil || len(keys) == 0 {
			return err
		}
		const database, timeoutMS = 0, 5000
		args := []any{"migrate", "127.0.0.1", m.to.Port(), "", database, timeoutMS, "auth2", controlUser, controlUser, "keys"}
		for _, key := range keys {
			args = append(args, key)
		}
		moved = len(keys)
		return client.Do(ctx, args...).Err()
	})
	return moved, err
}

// Finish moves the remaining keys and assigns the slot to its new master.
func (m *Migration) Finish(ctx context.Context) error {
	for {
		moved, err := m.Move(ctx, 100)
		if err != nil {
			return err
		}
		if moved == 0 {
			break
		}
	}
	// The new owner comes first. In the other order, the slot would have no owner for a moment.
	if err := m.to.do(ctx, "cluster", "setslot", m.slot, "node", m.toID); err != nil {
		return err
	}
	return m.from.do(ctx, "cluster", "setslot", m.slot, "node", m.toID)
}
