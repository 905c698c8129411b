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
	// spareFor is how long renewals use the spare client after a connection of the main client has failed. It is longer
	// than the delay before a retry, so that the retry uses the spare client.
	spareFor = 3 * retryEvery
	// spareIdle is how long a connection of the spare client may be idle and still be reused.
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
	spare    *redisdial.PerServer      // nil if client cannot be copied
	failedAt atomic.Pointer[time.Time] // when the main client last failed; reset to nil when the spare client fails too
}

func newRenewer(client redis.UniversalClient) *renewer {
	spare := redisdial.NewPerServer(client, func(server *redis.Client) redis.UniversalClient { return spareClient(client, server) })
	return &renewer{client: client, spare: spare}
}

func spareClient(main redis.UniversalClient, server *redis.Client) redis.UniversalClient {
	return redisdial.SeparateServer(main, server, func(o *redis.Options) {
		o.PoolSize = min(max(o.PoolSize/4, 1), sparePool)
		o.ConnMaxIdleTime = spareIdle
	})
}

// renewal sends a request to renew a lease through a client. It fails if the master does not have the lease.
type renewal func(ctx context.Context, client redis.UniversalClient) error

// send sends a renewal, through the spare client if the main client has failed recently. It gives up at deadline, so
// that a dead connection does not delay the caller's next attempt. All keys of the request are in the slot of key.
func (r *renewer) send(ctx context.Context, key string, deadline time.Time, request renewal) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if at := r.failedAt.Load(); at != nil && time.Since(*at) < spareFor {
		spare, err := r.spare.For(ctx, key)
		if err == nil {
			err = request(ctx, spare)
		}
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
		if cluster, isCluster := r.client.(*redis.ClusterClient); isCluster {
			cluster.ReloadState(ctx) // the retry needs the current slot map, and a dead master sends no redirect
		}
	}
	return err
}

// isOfConnection reports whether another connection may succeed where one has failed with err.
func isOfConnection(err error) bool {
	return errors.Is(err, ErrUnavailable) && rediserr.ReasonOf(err).AboutConnection()
}

// deadlineOf returns the deadline of ctx, or opTimeout from now if ctx has none.
func deadlineOf(ctx context.Context) time.Time {
	if deadline, isBounded := ctx.Deadline(); isBounded {
		return deadline
	}
	return time.Now().Add(opTimeout)
}
