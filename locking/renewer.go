package locking

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// spareFor is how long renewals avoid a client whose connection has failed. It outlasts the pause before a retry.
	spareFor = 3 * retryEvery
	// spareIdle is how long the spare client trusts a connection after its last use.
	spareIdle = 250 * time.Millisecond
	// sparePool is the largest pool size of the spare client, which otherwise gets a quarter of the main client's pool
	// size. It is small, so that a slow Redis gets few more connections.
	sparePool = 8
)

// renewer chooses the connections for the renewals on one master. The pool of the master's client may be full of dead
// connections, or have no free one, and a lease would end before that changes. So after such a failure the renewals go
// through a spare client, which has only new connections.
type renewer struct {
	client   redis.UniversalClient
	spare    redis.UniversalClient     // nil if client cannot be copied
	failedAt atomic.Pointer[time.Time] // when client last failed; nil once the spare has failed too
}

func newRenewer(client redis.UniversalClient) *renewer {
	return &renewer{client: client, spare: redisdial.Separate(client, func(o *redis.Options) {
		o.PoolSize = min(max(o.PoolSize/4, 1), sparePool)
		o.ConnMaxIdleTime = spareIdle
	})}
}

// renewal sends a request to renew a lease through a client. It fails if the master does not have the lease.
type renewal func(ctx context.Context, client redis.UniversalClient) error

// send sends a renewal. It gives up at the deadline of the caller's try, so that a dead connection does not hold up the
// next one.
func (r *renewer) send(ctx context.Context, deadline time.Time, request renewal) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if at := r.failedAt.Load(); at != nil && time.Since(*at) < spareFor {
		err := request(ctx, r.spare)
		if err == nil {
			return nil
		}
		r.failedAt.CompareAndSwap(at, nil)
		if isOfConnection(err) {
			return err
		}
		// The spare lacks the hooks of an application's client, and so may not see the same data. Only the main client can
		// tell that a lease is gone.
	}

	err := request(ctx, r.client)
	if r.spare != nil && isOfConnection(err) {
		r.failedAt.Store(new(time.Now()))
	}
	return err
}

// isOfConnection reports whether another connection may succeed where one has failed with err.
func isOfConnection(err error) bool {
	return errors.Is(err, ErrUnavailable) && rediserr.ReasonOf(err).AboutConnection()
}

// deadlineOf returns when the caller of a request to the masters gives up.
func deadlineOf(ctx context.Context) time.Time {
	if deadline, isBounded := ctx.Deadline(); isBounded {
		return deadline
	}
	return time.Now().Add(opTimeout)
}
