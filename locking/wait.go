package locking

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// waitLongest is how long a waiter blocks before it requests the lock again, because the holder
	// or the waiter that was woken last may have died. It is less than a second, so that a waiter
	// gets the lock of a dead holder about a second after its TTL at the latest.
	waitLongest = 800 * time.Millisecond
	// pollEvery is the average interval of requests while Redis cannot wake a waiter.
	pollEvery = 100 * time.Millisecond
	// waitersAtOnce bounds the waiters of one process that block on a master, since each takes a
	// connection. The others poll.
	waitersAtOnce = 64
	// wakeTTL is how long Redis stores a wake-up for a waiter that is about to block.
	wakeTTL = 2 * time.Second
)

// wait blocks until the lock is released, for atMost the given time (and 0.2 s more, if Redis is
// late), and reports whether it was. If it cannot block in Redis, it returns after a short pause.
//
// Waiters block in BZPOPMIN on the resource's home master. A release adds a member to the
// resource's queue, and Redis gives it to the client that has waited longest. A waiter whose ctx has ended
// still takes that long.
func (q *quorum) wait(ctx context.Context, k lockKeys, atMost time.Duration) (woken bool) {
	late, cancel := context.WithTimeout(ctx, atMost+2*pollEvery)
	defer cancel()
	err := q.masters[q.home(k)].pop(late, k, atMost)
	if err != nil && err != redis.Nil { //nolint:errorlint // the client does not wrap it
		_ = sleep(ctx, min(jitter(pollEvery), atMost))
	}
	return err == nil
}

// pop waits for a wake-up. It returns redis.Nil if none came in time.
func (m *master) pop(ctx context.Context, k lockKeys, atMost time.Duration) error {
	if m.waiting == nil {
		return errors.New("a client of this type cannot wait")
	}
	server, err := serverOf(ctx, m.waiting, k.queue)
	if err != nil {
		return err
	}
	pipe := server.Pipeline()
	pipe.ClientSetName(ctx, waiterName(k)) // for List; it may fail
	seconds := max(atMost, time.Millisecond).Seconds()
	pop := pipe.Do(ctx, "bzpopmin", k.queue, strconv.FormatFloat(seconds, 'f', 3, 64))
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its own error
	return pop.Err()
}

// waitingClient returns a client for blocking waits, so that they take no connections from other
// commands. It returns nil if it cannot create one.
func waitingClient(client redis.UniversalClient) redis.UniversalClient {
	return redisdial.Separate(client, func(o *redis.Options) {
		o.PoolSize, o.MaxIdleConns, o.PoolTimeout = waitersAtOnce, 4, pollEvery
		o.ConnMaxLifetime = time.Minute // the client would keep connections to a master that became a replica
		o.ReadTimeout = waitLongest + time.Second
	})
}

// waiterPrefix begins the names of waiting connections.
const waiterPrefix = "lock-waiter-"

// waiterName is the name of connections that wait for one lock.
func waiterName(k lockKeys) string {
	sum := sha256.Sum256([]byte(k.queue))
	return waiterPrefix + base64.RawURLEncoding.EncodeToString(sum[:15])
}

// jitter returns a random duration between half of d and one and a half times d, so that callers
// that were woken together do not collide again.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d+1)
}
