//go:build unix

package redistest

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"
)

// Migration moves a slot from one master to another. Until Finish, the old master answers ASK
// for keys that have moved; afterwards it answers MOVED.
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
	to, _, err := c.Owner(ctx, (slot+slotCount/masters)%slotCount)
	if err != nil {
		return nil, err
	}
	var ids [2]string
	err = each([]*Server{from, to}, func(i int, client *redis.Client) (err error) {
		ids[i], err = client.ClusterMyID(ctx).Result()
		return err
	})
	if err != nil {
		return nil, err
	}
	m := &Migration{slot, from, to, ids[1]}
	return m, errors.Join(m.assign(ctx, to, "importing", ids[0]), m.assign(ctx, from, "migrating", ids[1]))
}

func (m *Migration) assign(ctx context.Context, at *Server, state, id string) error {
	return at.control(func(client *redis.Client) error {
		return client.Do(ctx, "cluster", "setslot", m.slot, state, id).Err()
	})
}

// Move moves up to most keys of the slot, and returns their number.
func (m *Migration) Move(ctx context.Context, most int) (moved int, err error) {
	err = m.from.control(func(client *redis.Client) error {
		keys, err := client.ClusterGetKeysInSlot(ctx, m.slot, most).Result()
		if err != nil || len(keys) == 0 {
			return err
		}
		args := []any{"migrate", "127.0.0.1", m.to.Port(), "", 0, 5000, "auth2", controlUser, controlUser, "keys"}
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
	for moved := 1; moved > 0; {
		var err error
		moved, err = m.Move(ctx, 100)
		if err != nil {
			return err
		}
	}
	// The new owner comes first. In the other order, the slot would have no owner for a moment.
	return errors.Join(m.assign(ctx, m.to, "node", m.toID), m.assign(ctx, m.from, "node", m.toID))
}
