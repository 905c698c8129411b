package locking

import (
	"context"
	_ "embed" // for the Lua scripts
	"errors"
	"hash/fnv"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// quorum sends requests to all masters, of which a majority decides. There is one master, or several
// independent ones (Redlock, https://redis.io/docs/latest/develop/use/patterns/distributed-locks).
type quorum struct {
	masters []*master
	*background
}

func (q *quorum) majority() int { return majorityOf(len(q.masters)) }

func majorityOf(masters int) int { return masters/2 + 1 }

// ask sends a request to all masters concurrently. It returns when a majority has confirmed or rejected it, or when
// all have responded. If a majority has responded but disagrees, it waits for the others unless they are silent.
// Masters that have not responded by then, or when ctx is done, count as unavailable. Their requests finish in the
// background.
func (q *quorum) ask(ctx context.Context, request func(ctx context.Context, i int) error) replies {
	r := replies{masters: len(q.masters)}
	if len(q.masters) == 1 {
		r.add(request(ctx, 0))
		return r
	}
	type answer struct {
		from *master
		err  error
	}
	answers := make(chan answer, len(q.masters))
	q.each(ctx, func(ctx context.Context, i int) {
		err := request(ctx, i)
		answers <- answer{from: q.masters[i], err: err}
	})

	pending := slices.Clone(q.masters)
	for len(pending) > 0 && !r.decided() {
		var restIsSilent <-chan time.Time
		if r.answered() >= q.majority() {
			restIsSilent = time.After(untilSilent(pending))
		}
		select {
		case a := <-answers:
			r.add(a.err)
			pending = slices.DeleteFunc(pending, func(m *master) bool { return m == a.from })
		case <-restIsSilent:
			r.addMissing(len(pending), context.DeadlineExceeded)
			return r
		case <-ctx.Done():
			r.addMissing(len(pending), ctx.Err())
			return r
		}
	}
	return r
}

// untilSilent returns the time until all of the masters count as silent.
func untilSilent(masters []*master) (longest time.Duration) {
	for _, m := range masters {
		longest = max(longest, m.maxSilence-m.silence())
	}
	return longest
}

// each sends a request to each master in the background. Canceling ctx does not cancel the requests.
func (q *quorum) each(ctx context.Context, request func(ctx context.Context, i int)) {
	for i := range q.masters {
		q.tasks.Go(func() {
			growStack(0)
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout)
			defer cancel()
			request(ctx, i)
		})
	}
}

// growStack gives a new goroutine the stack that a request to Redis needs, while there is nothing to copy. Otherwise the
// stack doubles several times deep inside go-redis, which takes a quarter of the request's processor time.
//
//go:noinline
func growStack(index int) byte {
	var frame [10 << 10]byte
	return frame[index] // the variable index keeps the compiler from removing the array
}

// visitor does something on one server of master i.
type visitor func(ctx context.Context, i int, server redis.UniversalClient) error

// visitServers visits the server of each master, or all servers of a master that is a Cluster, concurrently. It
// waits for all, and fails unless a majority of the masters succeeded.
func (q *quorum) visitServers(ctx context.Context, op string, visit visitor) error {
	return q.visitMasters(op, func(i int) error { return q.visitMaster(ctx, i, visit) })
}

// visitMasters visits all masters concurrently. It waits for all, and fails unless a majority succeeded.
func (q *quorum) visitMasters(op string, visit func(i int) error) error {
	errs := make([]error, len(q.masters))
	var visits sync.WaitGroup
	for i := range q.masters {
		visits.Go(func() { errs[i] = visit(i) })
	}
	visits.Wait()

	r := replies{masters: len(q.masters)}
	for _, err := range errs {
		r.add(wrap(op, err))
	}
	return r.err()
}

func (q *quorum) visitMaster(ctx context.Context, i int, visit visitor) error {
	client := q.masters[i].client
	cluster, isCluster := client.(*redis.ClusterClient)
	if !isCluster {
		return visit(ctx, i, client)
	}
	return slotmap.ForEachMaster(ctx, cluster, func(ctx context.Context, server *redis.Client) error { return visit(ctx, i, server) })
}

func (q *quorum) lock(c claim) lock {
	l := &quorumLock{quorum: q, claim: c, token: newToken(), text: c.holder.text()}
	l.onMaster = make([]masterLock, len(q.masters))
	for i, m := range q.masters {
		l.onMaster[i] = masterLock{master: m, keys: &l.keys, token: l.token}
	}
	return l
}

// wait blocks until a release wakes the waiter, or the given time has passed (and 0.2 s more, if Redis is late). It
// returns the released permit, or noPermit for a lock. If it cannot block in Redis, it returns after a short delay.
//
// Waiters block in BZPOPMIN on the resource's home master. A release adds a member to the resource's queue,
// and Redis gives it to the connection that has blocked longest.
func (q *quorum) wait(ctx context.Context, w waiter, atMost time.Duration) (permit int, woken bool) {
	type wakeUp struct {
		permit int
		err    error
	}
	home, end := q.home(w.keys), time.Now().Add(atMost)
	popped := make(chan wakeUp)
	// Block in a separate goroutine, because go-redis does not interrupt a read when its context is canceled.
	q.tasks.Go(func() {
		permit, err := home.popOwn(ctx, w, atMost)
		select {
		case popped <- wakeUp{permit, err}:
		case <-ctx.Done():
			if err == nil { // the caller has gone, so pass the wake-up on to the next waiter
				home.sendWakeUp(w.keys.queue, permit)
			}
		}
	})

	select {
	case <-ctx.Done():
		return 0, false
	case got := <-popped:
		switch {
		case errors.Is(got.err, redis.ErrPoolTimeout):
			home.pauseWithoutConnection(ctx, time.Until(end))
		case got.err != nil && !errors.Is(got.err, redis.Nil):
			backoff.Sleep(ctx, min(backoff.Jitter(pollEvery), time.Until(end)))
		}
		return got.permit, got.err == nil
	}
}

func (q *quorum) checkIn(ctx context.Context, w waiter, e listEntry, waited time.Duration) (checkInReply, error) {
	home := q.home(w.keys)
	if home.waiting == nil || home.deniesBlocking.Load() { // a waiter that polls gets no wake-ups, so the waiter list is of no use to it
		return checkInReply{}, errCannotBlock
	}

	var reply checkInReply
	done := make(chan error, 1)
	// The request runs in the background with the full opTimeout. A timeout as short as checkInWait would close the
	// connections to a slow master.
	q.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout)
		defer cancel()
		var err error
		reply, err = sendCheckIn(ctx, home.client, w, e, waited)
		done <- err
	})

	select {
	case err := <-done:
		return reply, err
	case <-time.After(checkInWait):
		return checkInReply{}, context.DeadlineExceeded
	case <-ctx.Done():
		return checkInReply{}, ctx.Err()
	}
}

func (q *quorum) checkOut(w waiter, e listEntry) {
	w.inProcess = 0
	q.tasks.Go(func() { _, _ = q.checkIn(telemetry.Untraced(context.Background()), w, e, 0) }) // after an error, the entry expires
}

// home returns the master on which the waiters of a resource block. A hash of the resource's name selects the master.
// If that master is unresponsive, the next responsive one is used. All processes make the same choice if they list the
// masters in the same order.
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
		if m.silence() < m.maxSilence {
			return m
		}
	}
	return q.masters[selected]
}

// proposeFence returns the fencing token to propose to the masters: an estimate of their clocks. If each used its own
// clock, they would need a second round trip to agree. With a single master, no proposal is needed, and the result is
// 0.
func (q *quorum) proposeFence() uint64 {
	if len(q.masters) == 1 {
		return 0
	}
	return q.latestClock()
}

//go:embed raise.lua
var raiseSource string

var raiseScript = redis.NewScript(raiseSource)

// raise makes the next fencing tokens of a resource higher than the given one.
func (q *quorum) raise(ctx context.Context, k lockKeys, fence uint64) error {
	r := q.ask(ctx, func(ctx context.Context, i int) error {
		err := raiseScript.Run(ctx, q.masters[i].client, []string{k.fence}, fence, int(historyTTL.Seconds())).Err()
		return wrap("locking: raise the fencing token", rediserr.NameCommand(err, raiseSource))
	})
	return r.err()
}

// latestClock returns the latest of the masters' clocks in microseconds, or 0 if no master has been queried yet. It
// lags by the latency of the reply.
func (q *quorum) latestClock() (latest uint64) {
	now := systemClock()
	for _, m := range q.masters {
		if p := m.process.Load(); p != nil {
			latest = max(latest, p.clock+uint64(now.since(p.at).Microseconds()))
		}
	}
	return latest
}

//go:embed revoke.lua
var revokeSource string

var revokeScript = redis.NewScript(revokeSource)

// revoke deletes the lock of a token on one master, and keeps late requests from storing it again. It reports whether the
// master had the lock. It sends the script's source, because the caller may be gone before a slow master could ask for it.
// note has the optional arguments of revoke.lua.
func revoke(ctx context.Context, master redis.Scripter, k *lockKeys, token string, note ...any) (deleted bool, _ error) {
	args := append([]any{token, keys.Revoked(k.grant, token), revokedTTL.Milliseconds()}, note...)
	return revokeScript.Eval(ctx, master, []string{k.lock}, args...).Bool()
}

func (q *quorum) forceRelease(ctx context.Context, k lockKeys, token string) error {
	return q.revokeOnAll(ctx, k, token)
}

// revokeOnAll calls revoke for each master, and wakes a waiter. It returns errGone if no master had the lock.
func (q *quorum) revokeOnAll(ctx context.Context, k lockKeys, token string, note ...any) error {
	var deleted atomic.Bool
	err := q.visitMasters("locking: force release", func(i int) error {
		hadLock, err := revoke(ctx, q.masters[i].client, &k, token, note...)
		if hadLock {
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

func (q *quorum) grantsIn(ctx context.Context) ([]time.Duration, error) {
	var mu sync.Mutex // the servers of a Cluster respond concurrently
	left := make([]time.Duration, len(q.masters))
	err := q.visitServers(ctx, "locking: read the uptime", func(ctx context.Context, i int, server redis.UniversalClient) error {
		p, err := q.masters[i].queryProcess(ctx, server)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		left[i] = max(left[i], p.grantsIn(time.Now()))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return left, nil
}

func (q *quorum) list(ctx context.Context, space keys.Space) ([]Held, error) {
	query := locklist.QueryOf(ctx)
	if query.Only != nil {
		return newListing(q, space, query).read(ctx, query.Only)
	}
	return newListing(q, space, query).scan(ctx)
}
