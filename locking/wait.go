package locking

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"hash/fnv"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// maxBlock is how long a waiter blocks before it requests the lock again, because the holder
	// or the waiter that was woken last may have died. It is less than a second, so that a waiter
	// gets the lock of a dead holder about a second after its TTL at the latest.
	maxBlock = 800 * time.Millisecond
	// pollEvery is the average interval of requests while Redis cannot wake a waiter.
	pollEvery = 100 * time.Millisecond
	// maxBlockedWaiters limits the waiters of one process that block on a master, since each takes a connection. The
	// others poll.
	maxBlockedWaiters = 64
	// wakeTTL is how long Redis stores a wake-up for a waiter that is about to block.
	wakeTTL = 2 * time.Second
)

// errCannotBlock means that a waiter has to poll.
var errCannotBlock = errors.New("cannot block in Redis")

// wait blocks until a release wakes the waiter, or the given time has passed (and 0.2 s more, if Redis is late). It
// returns the released permit, or noPermit for a lock. If it cannot block in Redis, it returns after a short delay.
//
// Waiters block in BZPOPMIN on the resource's home master. A release adds a member to the resource's queue,
// and Redis gives it to the client that has waited longest.
func (q *quorum) wait(ctx context.Context, w waiter, atMost time.Duration) (permit int, woken bool) {
	type wakeUp struct {
		permit int
		err    error
	}
	home := q.home(w.keys)
	popped := make(chan wakeUp)
	q.tasks.Go(func() { // go-redis does not interrupt a read when its context is canceled
		permit, err := home.pop(ctx, w, atMost)
		select {
		case popped <- wakeUp{permit, err}:
		case <-ctx.Done():
			if err == nil { // the wake-up belongs to the next waiter
				home.sendWakeUp(w.keys.queue, permit)
			}
		}
	})

	select {
	case <-ctx.Done():
		return 0, false
	case got := <-popped:
		couldBlock := got.err == nil || errors.Is(got.err, redis.Nil)
		if !couldBlock {
			sleep(ctx, min(backoff.Jitter(pollEvery), atMost))
		}
		return got.permit, got.err == nil
	}
}

// home returns the master on which the waiters of a resource block: the one that its name selects, or the next
// one that is not silent. Processes agree on it if they have the masters in the same order.
func (q *quorum) home(k lockKeys) *master {
	name := k.lock
	if k.permit != noPermit {
		name = k.permitPrefix
	}
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(name))
	selected := int(hash.Sum32() % uint32(len(q.masters)))
	for step := range q.masters {
		m := q.masters[(selected+step)%len(q.masters)]
		if m.silence() < silentAfter {
			return m
		}
	}
	return q.masters[selected]
}

// pop waits for a wake-up, and returns its permit. It returns redis.Nil if none came in time.
func (m *master) pop(ctx context.Context, w waiter, atMost time.Duration) (permit int, err error) {
	if m.waiting == nil || w.onlyPermit != noPermit { // the wake-ups of a limit are for waiters that take any permit
		return 0, errCannotBlock
	}
	ctx, cancel := context.WithTimeout(ctx, atMost+2*pollEvery)
	defer cancel()
	server, err := serverOf(ctx, m.waiting, w.keys.queue)
	if err != nil {
		return 0, err
	}

	seconds := max(atMost, time.Millisecond).Seconds()
	pipe := server.Pipeline()
	pipe.ClientSetName(ctx, w.connectionName()) // for List; it may fail
	pop := redis.NewZWithKeyCmd(ctx, "bzpopmin", w.keys.queue, strconv.FormatFloat(seconds, 'f', 3, 64))
	_ = pipe.Process(ctx, pop)
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its own error
	if pop.Err() != nil {
		return 0, pop.Err()
	}

	permit = int(pop.Val().Score)
	if permit > max(w.permits, w.highest) { // other processes use a higher limit
		m.sendWakeUp(w.keys.queue, permit)
		return 0, errCannotBlock // it would get the same wake-up again
	}
	return permit, nil
}

// sendWakeUp wakes the next waiter. If that fails, the waiter retries within a second.
func (m *master) sendWakeUp(queue string, permit int) {
	ctx, cancel := context.WithTimeout(context.Background(), maxBlock)
	defer cancel()
	pipe := m.client.Pipeline()
	addWakeUp(ctx, pipe, queue, permit)
	_, _ = pipe.Exec(ctx)
}

// addWakeUp adds a released permit to a queue, with its number as the score. The queue of a lock has one member,
// "1", with the score 0.
func addWakeUp(ctx context.Context, pipe redis.Pipeliner, queue string, permit int) {
	pipe.ZAdd(ctx, queue, redis.Z{Score: float64(permit), Member: max(permit, 1)})
	pipe.PExpire(ctx, queue, wakeTTL)
}

// waitingClient returns a client for blocking waits, so that they take no connections from other
// commands. It returns nil if it cannot create one.
func waitingClient(client redis.UniversalClient) redis.UniversalClient {
	return redisdial.Separate(client, func(o *redis.Options) {
		o.PoolSize = maxBlockedWaiters
		o.PoolTimeout = pollEvery
		o.MaxIdleConns = 4
		o.ConnMaxLifetime = time.Minute // the client would keep connections to a master that became a replica
		o.ReadTimeout = maxBlock + time.Second
	})
}

// waiterPrefix is the prefix of the names of waiting connections.
const waiterPrefix = "lock-waiter-"

// waiterName is the name of connections that wait on one queue.
func waiterName(queue string) string {
	sum := sha256.Sum256([]byte(queue))
	return waiterPrefix + base64.RawURLEncoding.EncodeToString(sum[:15])
}

// connectionName is waiterName, followed by "*3" if the connection waits for 3 acquisitions.
func (w waiter) connectionName() string {
	if w.inProcess <= 1 {
		return waiterName(w.keys.queue)
	}
	return waiterName(w.keys.queue) + "*" + strconv.Itoa(w.inProcess)
}
