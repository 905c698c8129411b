package locking

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

// Answers of a master. Its other errors are of type *rediserr.Error.
var (
	errHeld = errors.New("held by another")
	errGone = errors.New("redis no longer has the lock")
)

// master is one Redis master.
type master struct {
	client     redis.UniversalClient
	waiting    redis.UniversalClient // for blocking waits; nil: not possible
	quarantine time.Duration         // see Options.Quarantine

	oneServer bool                    // the client counts new connections in changes
	changes   *atomic.Int64           // events after which another process may answer, or one with other data
	process   atomic.Pointer[process] // the last answer of INFO
}

func newMaster(client redis.UniversalClient, quarantine time.Duration) *master {
	m := &master{client: client, waiting: waitingClient(client), quarantine: quarantine, changes: new(atomic.Int64)}
	if one, ok := client.(*redis.Client); ok {
		one.AddHook(dialHook{m.changes})
		m.oneServer = true
	}
	return m
}

// lockKeys are the keys of one resource. They share a hash slot.
type lockKeys struct {
	lock  string // string: the holder's token and a text, see holder; expires after the TTL
	fence string // sorted set: the counter
	grant string // string: copy of the last lock
	queue string // sorted set: a wake-up that no waiter has taken yet
}

func keysOf(space keys.Space, resource string) lockKeys {
	return lockKeys{
		lock:  space.Lock(resource),
		fence: space.Fence(resource),
		grant: space.LockGrant(resource),
		queue: space.LockQueue(resource),
	}
}

// masterLock is the lock of one token on one master.
type masterLock struct {
	*master
	keys  lockKeys
	token string
	vote  atomic.Pointer[vote] // nil: the master has not granted it

	mu      sync.Mutex // held during a request, so that a release follows the grant
	scripts scripter
	lock    *redislock.Lock // uses scripts; nil: the master does not have it, as far as we know
	ended   bool            // it is being released: no more grants
	freed   bool            // a release has succeeded, or got no reply
}

// vote is what a master says about its last grant of a lock.
type vote struct {
	fence    uint64
	previous string   // the lock that was granted before, "" if unknown
	process  *process // that granted it
}

// obtain requests the lock, or requests it again with the same token. It returns errHeld if another
// holder has it, and a *refusal if the master is in quarantine. The fence is higher than lowest.
func (l *masterLock) obtain(ctx context.Context, text string, ttl time.Duration, lowest uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return errGone
	}
	var (
		sent     = time.Now()
		fence    *redis.FloatCmd
		previous *redis.StringCmd
	)
	// These commands run even if the lock is refused. Then they raise the counter, which does no harm, and copy
	// the lock of its holder, whose copy is there already.
	l.scripts = scripter{UniversalClient: l.client, further: func(ctx context.Context, pipe redis.Pipeliner) {
		pipe.ZAddGT(ctx, l.keys.fence, redis.Z{Score: float64(lowest), Member: fenceMember})
		fence = pipe.ZIncrBy(ctx, l.keys.fence, 1, fenceMember)
		pipe.Expire(ctx, l.keys.fence, fenceTTL)
		previous = pipe.Get(ctx, l.keys.grant)
		pipe.Do(ctx, "copy", l.keys.lock, l.keys.grant, "replace") // with its TTL, which renewals extend
	}}
	lock, err := redislock.New(&l.scripts).Obtain(ctx, l.keys.lock, ttl, &redislock.Options{Token: l.token, Metadata: text})
	switch {
	case errors.Is(err, redislock.ErrNotObtained):
		l.lock = nil
		return errHeld
	case err != nil:
		return wrap("locking: acquire", err)
	}
	l.lock = lock
	by, err := l.whoGranted(ctx, l.keys)
	if err = cmp.Or(l.scripts.failed, err); err != nil {
		return wrap("locking: read the fence", err)
	}
	l.vote.Store(&vote{fence: uint64(fence.Val()), previous: previous.Val(), process: by})
	if remaining := l.quarantine - sent.Sub(by.started); l.quarantine > 0 && remaining > 0 {
		return &refusal{quarantine: remaining}
	}
	return nil
}

// renew sets a new TTL. It returns errGone if the master does not have the lock.
func (l *masterLock) renew(ctx context.Context, ttl time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lock == nil {
		return errGone
	}
	l.scripts.further = nil
	err := l.lock.Refresh(ctx, ttl, nil)
	if errors.Is(err, redislock.ErrNotObtained) {
		return l.lost()
	}
	if err == nil { // Follows may compare the copy long after the lock is lost
		_ = l.client.Expire(ctx, l.keys.grant, copyTTL).Err()
	}
	return wrap("locking: renew", err)
}

// lost notes that the master no longer has the lock.
func (l *masterLock) lost() error {
	l.lock = nil
	l.changes.Add(1) // it may have been a replica for a while
	return errGone
}

// restore requests the lock of a valid lease if the master does not have it.
func (l *masterLock) restore(ctx context.Context, text string, ttl time.Duration, fence uint64) {
	l.mu.Lock()
	missing := l.lock == nil
	l.mu.Unlock()
	if missing {
		_ = l.obtain(ctx, text, ttl, fence) // the next renewal tries again
	}
}

// release deletes the lock, and wakes a waiter in the same round trip if wake is true. It returns
// errGone if the master did not have the lock.
func (l *masterLock) release(ctx context.Context, wake bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended = true; l.lock == nil { // waiters retry within a second
		return errGone
	}
	l.scripts.further = func(ctx context.Context, pipe redis.Pipeliner) {
		if wake {
			pipe.ZAdd(ctx, l.keys.queue, redis.Z{Score: 0, Member: "1"}) // the queue's only member
		}
		_ = pipe.Process(ctx, once{redis.NewCmd(ctx, "pexpire", l.keys.queue, wakeTTL.Milliseconds())})
	}
	err := l.lock.Release(ctx)
	if errors.Is(err, redislock.ErrLockNotHeld) {
		if l.freed {
			return nil
		}
		return l.lost()
	}
	l.freed = l.freed || err == nil || rediserr.MayHaveRun(err)
	return wrap("locking: release", err)
}

// scripter is the client of redislock. It sends further commands behind a script in the same round
// trip.
type scripter struct {
	redis.UniversalClient
	further func(context.Context, redis.Pipeliner) // nil: none
	failed  error                                  // of the last further commands
}

// EvalSha implements redis.Scripter.
func (s *scripter) EvalSha(ctx context.Context, sha string, keys []string, args ...any) *redis.Cmd {
	return s.run(ctx, func(to redis.Scripter) *redis.Cmd { return to.EvalSha(ctx, sha, keys, args...) })
}

// Eval implements redis.Scripter. redislock calls it if the server does not know the script yet.
func (s *scripter) Eval(ctx context.Context, script string, keys []string, args ...any) *redis.Cmd {
	return s.run(ctx, func(to redis.Scripter) *redis.Cmd { return to.Eval(ctx, script, keys, args...) })
}

func (s *scripter) run(ctx context.Context, script func(redis.Scripter) *redis.Cmd) *redis.Cmd {
	if s.further == nil { // a Cluster client finds a new master sooner without a pipeline
		return script(s.UniversalClient)
	}
	pipe := s.Pipeline()
	cmd := script(pipe)
	s.further(ctx, pipe)
	cmds, _ := rediserr.Settle(pipe.Exec(ctx)) // each command has its own error
	s.failed = nil
	for _, other := range cmds[1:] {
		if err := other.Err(); err != nil && !errors.Is(err, redis.Nil) {
			s.failed = err
		}
	}
	return cmd
}

// once is a command that keeps go-redis from repeating its pipeline. A repeated release whose first reply was
// lost would find no lock, as if the lease had been lost.
type once struct{ *redis.Cmd }

// NoRetry implements redis.Cmder.
func (once) NoRetry() bool { return true }

// wrap classifies err. It needs no context: the contexts of this package's requests end only by
// their own time-outs, which mean that Redis did not answer.
func wrap(op string, err error) error {
	return rediserr.Wrap(context.Background(), op, "lock", err)
}
