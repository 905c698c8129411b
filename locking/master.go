package locking

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

// silentAfter is how long a master may leave requests without any reply before it counts as silent. Then nobody
// waits for it once a majority has responded, and waiters block on another one.
const silentAfter = 500 * time.Millisecond

// master is one Redis master.
type master struct {
	client     redis.UniversalClient
	waiting    redis.UniversalClient // has separate connections for blocking waits; nil if waiters have to poll
	quarantine time.Duration         // see Options.Quarantine; 0: none
	log        *slog.Logger
	leftovers  leftovers

	askedAt atomic.Pointer[time.Time] // when the first request since the last reply was sent; nil if there is none

	oneServer bool                    // the client has a single server, and changes counts its new connections
	changes   *atomic.Int64           // counts the events after which a different process, or one with different data, may respond
	process   atomic.Pointer[process] // from the last reply to INFO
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
		context.AfterFunc(b.closing, func() { _ = m.waiting.Close() }) // interrupts all waits
	}
	return m
}

// noteRequest starts measuring the master's silence, unless an earlier request is still unanswered.
func (m *master) noteRequest() {
	now := time.Now()
	m.askedAt.CompareAndSwap(nil, &now)
}

// noteReply resets the master's silence.
func (m *master) noteReply() { m.askedAt.Store(nil) }

// silence returns for how long the master has left requests without any reply.
func (m *master) silence() time.Duration {
	askedAt := m.askedAt.Load()
	if askedAt == nil {
		return 0
	}
	return time.Since(*askedAt)
}

// masterLock is the lock of one token on one master.
type masterLock struct {
	*master
	keys  *lockKeys
	token string
	vote  atomic.Pointer[vote] // nil: the master has not granted it

	mu         sync.Mutex // held during a request, so that a release follows the grant
	scripts    scripter
	granted    *redislock.Lock // uses scripts; nil: the master does not have the lock, as far as its replies show
	unanswered bool            // the last request for the lock got no reply, so the master may have it
	ended      bool            // a release has started, so no request for the lock may follow
	freed      bool            // a release has succeeded, or got no reply

	isLeftover atomic.Bool // it has been added to the master's leftovers
}

func (l *masterLock) isGranted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.granted != nil
}

// noteLoss records that the master no longer has the lock.
func (l *masterLock) noteLoss() {
	l.granted = nil
	l.changes.Add(1) // it may have been a replica for a while
}
