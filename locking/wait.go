package locking

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
)

const (
	// maxBlock is how long a waiter blocks before it requests the lock again, because the holder
	// or the waiter that was woken last may have died. It is less than a second, so that a waiter
	// gets the lock of a dead holder about a second after its TTL at the latest.
	maxBlock = 800 * time.Millisecond
	// pollEvery is the average interval of requests while Redis cannot wake a waiter.
	pollEvery = 100 * time.Millisecond
	// maxBlockedWaiters limits how many waiters of one process block on a master. Further waiters poll. Each blocked
	// waiter uses an extra connection outside the client's pool (see waitingClient). A small pool suggests that Redis
	// allows few connections, so the limit is twice the pool's size if that is lower.
	maxBlockedWaiters = 64
	// maxQuickPollers limits how many of the waiters beyond maxBlockedWaiters pause for only pollEvery at a time. The
	// rest poll every maxBlock.
	maxQuickPollers = 16
	// waitingConnLifetime is how long a connection is used for new waits. Without that limit, the client would keep its
	// connections to a master that became a replica.
	waitingConnLifetime = time.Minute
	// wakeTTL is how long Redis stores a wake-up for a waiter that is about to block.
	wakeTTL = 2 * time.Second
	// keyDenialTTL is how long waiters block only on the resource's main wake-up queue after an ACL has denied a key of
	// BZPOPMIN. During that time, they do not use the additional queue for their priority.
	keyDenialTTL = time.Minute
)

// errCannotBlock means that a waiter has to poll.
var errCannotBlock = errors.New("cannot block in Redis")

// errPassedOn means that a more urgent process has got the wake-up.
var errPassedOn = errors.New("passed the wake-up on")

// addWakeUp adds a released permit to a queue, with its number as the score. The queue of a lock has one member,
// "1", with the score 0.
func addWakeUp(ctx context.Context, pipe redis.Pipeliner, queue string, permit int) {
	pipe.ZAdd(ctx, queue, redis.Z{Score: float64(permit), Member: wakeUpMember(permit)})
	pipe.PExpire(ctx, queue, wakeTTL)
}

func wakeUpMember(permit int) string { return strconv.Itoa(max(permit, 1)) }

// waitingClient returns a client for blocking waits on one server, so that they take no connections from other commands.
func waitingClient(main redis.UniversalClient, server *redis.Client, connLifetime time.Duration) redis.UniversalClient {
	const readTimeout = maxBlock + time.Second
	waiting := redisdial.SeparateServer(main, server, func(o *redis.Options) {
		o.PoolSize = min(2*o.PoolSize, maxBlockedWaiters)
		o.PoolTimeout = pollEvery
		o.MaxIdleConns = 0 // no limit: waits that time out together need their connections again in a moment
		o.ConnMaxLifetime = connLifetime
		o.ConnMaxLifetimeJitter = 0
		o.ReadTimeout = readTimeout
	})

	// go-redis closes an expired connection only when it takes that connection from the pool, so the connections of one
	// burst of waits would stay open forever.
	closeExpired := dialHook(func(conn net.Conn, err error) {
		if err == nil {
			time.AfterFunc(connLifetime+readTimeout, func() { _ = conn.Close() })
		}
	})
	waiting.AddHook(closeExpired)
	return waiting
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
