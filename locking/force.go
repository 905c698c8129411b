package locking

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// ForceRelease frees a lock or a permit that List has returned, whoever holds it. It is for an operator who knows
// that the holder is stuck. The next holder may start immediately and gets a higher fencing token. The old holder
// loses its lease at its next renewal (Options.RenewEvery), so until then only the fencing token protects the
// resource from it.
//
// Errors: ErrNotHeld if that lease has ended since List, in which case a later holder keeps the lock;
// ErrUnavailable unless a majority of the masters responded; ErrDenied; ErrInvalidOptions; ErrClosed.
func (m *Manager) ForceRelease(ctx context.Context, held Held) error {
	if held.token == "" {
		return fmt.Errorf("locking: force release: %w: pass an element of the result of List", ErrInvalidOptions)
	}
	if !m.beginTask() {
		return fmt.Errorf("locking: force release: the manager is %w", ErrClosed)
	}
	defer m.tasks.Done()
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()

	name := lockName{resource: held.Resource, permit: held.Place, taskQueue: held.TaskQueue}
	err := m.masters.forceRelease(ctx, name.keys(m.space), held.token)
	if errors.Is(err, errGone) {
		return fmt.Errorf("locking: force release: %w: it has ended since it was listed", ErrNotHeld)
	}
	return err
}

// deleteByToken keeps the counter and the copy of the lock, so fencing tokens keep increasing and Lease.Follows
// sees the next grant.
var deleteByToken = redis.NewScript(`
if redis.call('GETRANGE', KEYS[1], 0, #ARGV[1] - 1) == ARGV[1] then
	return redis.call('DEL', KEYS[1])
end
return 0`)

func (q *quorum) forceRelease(ctx context.Context, k lockKeys, token string) error {
	var deleted atomic.Bool
	err := q.visitMasters("locking: force release", func(i int) error {
		n, err := deleteByToken.Run(ctx, q.masters[i].client, []string{k.lock}, token).Int()
		if n > 0 {
			deleted.Store(true)
		}
		return err
	})
	if err != nil {
		return err
	}
	if !deleted.Load() {
		return errGone
	}
	q.home(k).sendWakeUp(k.queue, k.permit)
	return nil
}
