package locking

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// LockManager acquires leases. *Manager implements it.
type LockManager interface {
	// Acquire returns the lease on resource, and waits while someone else holds it. See Manager.Acquire.
	Acquire(ctx context.Context, resource string, opts ...Option) (*Lease, error)
}

var _ LockManager = (*Manager)(nil)

// Manager is a LockManager on Redis. It is safe for concurrent use. Close it after use.
type Manager struct {
	opts       Options
	space      keys.Space
	telemetry  *telemetry.Telemetry
	masters    masters
	turns      turns
	now        clock
	quarantine time.Duration // of the masters; it limits the TTL of leases; 0: none

	unavailable atomic.Bool // the last request failed because of an outage

	*background
}

// New returns a Manager on one master. See NewQuorum.
func New(client redis.UniversalClient, opts Options) (*Manager, error) {
	return NewQuorum([]redis.UniversalClient{client}, opts)
}

// NewQuorum returns a Manager on independent masters: one, or an odd number, of which a majority
// has to grant a lease. Independent means that none replicates another and that they do not fail
// together. All processes must use the same masters, in the same order. Two clients must not connect
// to the same server, which would then have two votes. The worker's plugin detects that, but
// NewQuorum does not. Connect to the masters directly: a proxy that keeps its connections hides the
// restart of a master. Close does not close the clients. NewQuorum does no I/O. Its errors wrap
// ErrInvalidOptions.
//
// Set ContextTimeoutEnabled on the clients. Without it, a command to an unresponsive Redis ends only after the
// client's ReadTimeout, and less time remains to renew a lease. Waiting for held resources uses up to 64 additional
// connections per master, with the client's settings.
func NewQuorum(clients []redis.UniversalClient, opts Options) (*Manager, error) {
	if err := checkClients(clients); err != nil {
		return nil, fmt.Errorf("locking: new: %w: %w", ErrInvalidOptions, err)
	}
	q := &quorum{}
	m, err := newManager(q, systemClock, opts)
	if err != nil {
		return nil, err
	}
	m.quarantine = m.opts.quarantine(len(clients))
	q.background = m.background
	for i, client := range clients {
		log := m.telemetry.Log.With("master", i+1)
		q.masters = append(q.masters, newMaster(client, m.quarantine, log, m.background))
	}
	return m, nil
}

func checkClients(clients []redis.UniversalClient) error {
	if len(clients)%2 == 0 {
		return fmt.Errorf("%d clients given; a majority needs an odd number of masters: 1, 3 or 5", len(clients))
	}
	for i, client := range clients {
		if client == nil {
			return errors.New("client is nil; pass a connected redis.UniversalClient")
		}
		if slices.Contains(clients[:i], client) {
			return fmt.Errorf("clients %d and %d are the same; each master has one vote", slices.Index(clients, client)+1, i+1)
		}
	}
	return nil
}

func newManager(masters masters, now clock, opts Options) (*Manager, error) {
	opts = opts.withDefaults()
	if err := opts.validate(); err != nil {
		return nil, fmt.Errorf("locking: new: %w", err)
	}
	space, _ := keys.NewSpace(opts.Namespace, "") // validate has checked it
	tel, err := telemetry.New(telemetry.Config{
		Logger:         opts.Logger,
		Registerer:     opts.Registerer,
		TracerProvider: opts.TracerProvider,
	})
	if err != nil {
		return nil, fmt.Errorf("locking: new: %w", err)
	}
	return &Manager{
		opts:       opts,
		space:      space,
		telemetry:  tel,
		masters:    masters,
		turns:      turns{queues: make(map[target]*queue)},
		now:        now,
		background: newBackground(),
	}, nil
}

// Close shuts the Manager down: waiting acquisitions return ErrClosed, and leases that are still held end with
// cause ErrLost and are released. Close waits for that. If ctx is done first, Close returns its error, and the
// shutdown finishes in the background within seconds. Close may be called more than once.
func (m *Manager) Close(ctx context.Context) error {
	select {
	case <-m.stop():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("locking: close: leases or waits are still ending: %w", context.Cause(ctx))
	}
}
