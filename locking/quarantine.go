package locking

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// quarantine returns the quarantine for a number of masters; 0: none.
func (o Options) quarantine(masters int) time.Duration {
	if o.Quarantine == 0 && masters > 1 {
		return o.TTL
	}
	return max(o.Quarantine, 0)
}

// grantsIn returns how long after the given time a process of this master is still in quarantine, or 0.
func (m *master) grantsIn(p *process, at time.Time) time.Duration {
	if m.quarantine == 0 || p.started.IsZero() {
		return 0
	}
	return max(m.quarantine-at.Sub(p.started), 0)
}

// logRestart logs a process of this master that is in quarantine, once.
func (m *master) logRestart(p *process) {
	left := m.grantsIn(p, time.Now())
	if left == 0 {
		return
	}
	_, logged := m.restarts.LoadOrStore(p.id, true)
	if !logged {
		m.log.Warn("lock master restarted; it grants locks again after its quarantine", "grants_in", left.Round(time.Second))
	}
}

// GrantsIn returns, for each master in the order of the clients, the time until it grants locks again after a
// restart (see Options.Quarantine). That is 0 for a master that grants locks, and for one that does not respond or
// denies INFO. GrantsIn takes at most 3 s. Errors: ErrUnavailable if fewer than a majority of the masters
// responded, ErrDenied, ErrClosed.
func (m *Manager) GrantsIn(ctx context.Context) ([]time.Duration, error) {
	if !m.beginTask() {
		return nil, fmt.Errorf("locking: read the uptime: the manager is %w", ErrClosed)
	}
	defer m.tasks.Done()
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return m.masters.grantsIn(ctx)
}

func (q *quorum) grantsIn(ctx context.Context) ([]time.Duration, error) {
	var mu sync.Mutex // the servers of a Cluster respond concurrently
	left := make([]time.Duration, len(q.masters))
	err := q.visitServers(ctx, "locking: read the uptime", func(ctx context.Context, i int, server redis.UniversalClient) error {
		p, err := queryProcess(ctx, server)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		left[i] = max(left[i], q.masters[i].grantsIn(p, time.Now()))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return left, nil
}
