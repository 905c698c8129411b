package locking

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

// silentAfter is how long a master may leave requests without any reply before it counts as silent. Then
// nobody waits for it once a majority has answered, and waiters block on another one.
const silentAfter = 500 * time.Millisecond

// master is one Redis master.
type master struct {
	client     redis.UniversalClient
	waiting    redis.UniversalClient // for blocking waits; nil: not possible
	quarantine time.Duration         // see Options.Quarantine; 0: none
	log        *slog.Logger
	leftovers  leftovers

	askedAt atomic.Pointer[time.Time] // the first request since the last reply; nil: none

	oneServer bool                    // the client counts new connections in changes
	changes   *atomic.Int64           // events after which another process may answer, or one with other data
	process   atomic.Pointer[process] // the last answer of INFO
	restarts  sync.Map                // the ids of the processes that logRestart has logged
}

func newMaster(client redis.UniversalClient, quarantine time.Duration, log *slog.Logger, b *background) *master {
	m := &master{
		client:     client,
		waiting:    waitingClient(client),
		quarantine: quarantine,
		log:        log,
		leftovers:  leftovers{background: b},
		changes:    new(atomic.Int64),
	}
	if one, ok := client.(*redis.Client); ok {
		one.AddHook(dialHook{m.changes})
		m.oneServer = true
	}
	if m.waiting != nil {
		context.AfterFunc(b.closing, func() { _ = m.waiting.Close() }) // ends all waits
	}
	return m
}

// silence returns for how long the master has left requests without any reply.
func (m *master) silence() time.Duration {
	askedAt := m.askedAt.Load()
	if askedAt == nil {
		return 0
	}
	return time.Since(*askedAt)
}

// masterLock is the lock of one token on one master. grant.go requests it, and release.go releases it.
type masterLock struct {
	*master
	keys  *lockKeys
	token string
	vote  atomic.Pointer[vote] // nil: the master has not granted it

	mu         sync.Mutex // held during a request, so that a release follows the grant
	scripts    scripter
	granted    *redislock.Lock // uses scripts; nil: the master does not have the lock, as far as its replies show
	unanswered bool            // the last request for the lock got no reply, so the master may have it
	ended      bool            // it is being released: no more grants
	freed      bool            // a release has succeeded, or got no reply

	isLeftover atomic.Bool // the master's leftovers have it, or had it
}

func (l *masterLock) isGranted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.granted != nil
}

// renew sets a new TTL. It returns errGone if the master does not have the lock.
func (l *masterLock) renew(ctx context.Context, ttl time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.granted == nil {
		return errGone
	}
	l.scripts = l.newScripter(nil) // a Cluster client finds a new master sooner without a pipeline
	err := l.granted.Refresh(ctx, ttl, nil)
	if errors.Is(err, redislock.ErrNotObtained) {
		l.noteLoss()
		return errGone
	}
	if err != nil {
		return wrap("locking: renew", err)
	}
	_, _ = l.client.Pipelined(ctx, func(pipe redis.Pipeliner) error { // the lease is valid even if this fails
		pipe.Expire(ctx, l.keys.grant, historyTTL)
		pipe.ExpireGT(ctx, l.keys.fence, historyTTL) // Manager.Raise may have given it a longer life
		return nil
	})
	return nil
}

// noteLoss notes that the master no longer has the lock.
func (l *masterLock) noteLoss() {
	l.granted = nil
	l.changes.Add(1) // it may have been a replica for a while
}
