package locking

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

// silentAfter is how long a master may leave requests without any reply before it counts as silent. A request does not
// wait for a silent master once a majority has responded, and waiters block on another master.
const silentAfter = 500 * time.Millisecond

// master is one Redis master.
type master struct {
	client     redis.UniversalClient
	waiting    *redisdial.PerServer // has separate connections for blocking waits; nil if waiters have to poll
	pollers    chan struct{}        // a semaphore for the waiters that poll at short intervals; see maxQuickPollers
	renewer    *renewer
	quarantine *quarantine
	maxSilence time.Duration // silentAfter, except in tests
	log        *slog.Logger
	leftovers  leftovers
	repeats    *repeats

	deniesBlocking atomic.Bool               // the last BZPOPMIN was denied or unknown
	keyDeniedAt    atomic.Pointer[time.Time] // when an ACL last denied a key of BZPOPMIN, or nil; see keyDenialTTL
	askedAt        atomic.Pointer[time.Time] // when the first request since the last reply was sent; nil if there is none

	oneServer bool                    // the client talks to a single server, so each new connection increments the changes counter
	changes   *atomic.Int64           // counts signs of a restart or failover: new connections and lost locks
	process   atomic.Pointer[process] // the Redis process, as described by the last reply to INFO
	restarts  sync.Map                // the ids of the processes that logRestart has logged
}

func newMaster(client redis.UniversalClient, quarantine *quarantine, log *slog.Logger, b *background) *master {
	waiting := redisdial.NewPerServer(client, func(server *redis.Client) redis.UniversalClient {
		return waitingClient(client, server, waitingConnLifetime)
	})
	m := &master{
		client:     client,
		waiting:    waiting,
		pollers:    make(chan struct{}, maxQuickPollers),
		renewer:    newRenewer(client),
		quarantine: quarantine,
		maxSilence: silentAfter,
		log:        log,
		leftovers:  leftovers{background: b, ids: make(map[any]bool)},
		changes:    new(atomic.Int64),
	}
	m.repeats = newRepeats(b.closing, m)
	if one, ok := client.(*redis.Client); ok {
		changes := m.changes // the hook captures only the counter, so that the client does not keep the master alive
		one.AddHook(dialHook(func(net.Conn, error) { changes.Add(1) }))
		m.oneServer = true
	}
	for _, own := range []*redisdial.PerServer{m.waiting, m.renewer.spare} {
		if own != nil {
			context.AfterFunc(b.closing, own.Close) // interrupts all waits
		}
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

// infoEvery is how long a reply to INFO is cached, because clocks drift and get adjusted.
const infoEvery = 10 * time.Second

// respondingProcess returns the process that has just answered a request for a key. A restart breaks all connections,
// so respondingProcess sends INFO after each new connection, not after each request. With a Cluster it sends INFO each
// time, because that client may reach another server without a new connection.
func (m *master) respondingProcess(ctx context.Context, key string) (*process, error) {
	changes := m.changes.Load()
	last := m.process.Load()
	unchanged := m.oneServer && last != nil && last.changes == changes
	if unchanged && systemClock().since(last.at) < infoEvery {
		return last, nil
	}
	server, err := serverOf(ctx, m.client, key)
	if err != nil {
		return nil, err
	}
	p, err := m.queryProcess(ctx, server)
	if err != nil {
		return nil, err
	}
	p.changes = changes
	m.process.Store(p)
	m.logRestart(p)
	return p, nil
}

// queryProcess queries one of the master's servers for its process, and sets the quarantine of that process.
func (m *master) queryProcess(ctx context.Context, server redis.UniversalClient) (*process, error) {
	p, err := queryProcess(ctx, server)
	if err == nil {
		m.quarantine.impose(addrOf(server), p)
	}
	return p, err
}

// needsUptimeOfRefusal reports whether the uptime has to be read after a refusal. With a single master, that is needed
// only to get to know its process, and during a quarantine, in which the stored lock may be another waiter's failed request.
func (m *master) needsUptimeOfRefusal(sent time.Time) bool {
	if m.quarantine.isOff() {
		return false
	}
	last := m.process.Load()
	return m.quarantine.afterAnyStart > 0 || last == nil || last.grantsIn(sent) > 0
}

// logRestart logs a warning if the Redis process p is in quarantine after a restart. It warns once for each process.
func (m *master) logRestart(p *process) {
	left := p.grantsIn(time.Now())
	if left == 0 {
		return
	}
	_, logged := m.restarts.LoadOrStore(p.id, true)
	if !logged {
		m.log.Warn("lock master restarted; it grants locks again after its quarantine", "grants_in", left.Round(time.Second))
	}
}

// popOwn calls pop until it gets a wake-up that is not passed on to a more urgent process, and returns the released
// permit. It returns redis.Nil if no such wake-up arrives in time.
func (m *master) popOwn(ctx context.Context, w waiter, atMost time.Duration) (permit int, err error) {
	for end := time.Now().Add(atMost); atMost > 0; atMost = time.Until(end) {
		if permit, err = m.pop(ctx, w, atMost); !errors.Is(err, errPassedOn) {
			return permit, err
		}
	}
	return 0, redis.Nil
}

// pop waits for one wake-up, and returns its permit. It returns errPassedOn if a more urgent process has taken it.
func (m *master) pop(ctx context.Context, w waiter, atMost time.Duration) (permit int, err error) {
	// A waiter for one specific permit has to poll, because a limit's wake-ups are meant for waiters that accept any permit.
	if m.waiting == nil || w.onlyPermit != noPermit {
		return 0, errCannotBlock
	}
	ctx, cancel := context.WithTimeout(ctx, atMost+2*pollEvery)
	defer cancel()
	server, err := m.waiting.For(ctx, w.keys.queue)
	if err != nil {
		return 0, err
	}

	seconds := max(atMost, time.Millisecond).Seconds()
	pipe := server.Pipeline()
	pipe.ClientSetName(ctx, w.connectionName()) // lets List count the waiters; a failure is harmless
	args := []any{"bzpopmin", w.keys.queue}
	deniedAt := m.keyDeniedAt.Load()
	usesListQueues := deniedAt == nil || time.Since(*deniedAt) >= keyDenialTTL
	if usesListQueues {
		args = append(args, keys.ListQueue(w.keys.queue, listNumber(w.permits, w.rank.Level, w.rank.Group)))
	}
	pop := redis.NewZWithKeyCmd(ctx, append(args, strconv.FormatFloat(seconds, 'f', 3, 64))...)
	_ = pipe.Process(ctx, pop)
	lists := new(redis.StringCmd)
	if usesListQueues && w.passes != nil {
		lists = pipe.Get(ctx, w.keys.waiters) // Redis runs it after the wake-up
	}
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its own error
	m.deniesBlocking.Store(rediserr.IsCommandRejected(pop.Err()))
	if rediserr.IsKeyDenied(pop.Err()) {
		m.keyDeniedAt.Store(new(time.Now()))
	}
	if pop.Err() != nil {
		return 0, pop.Err()
	}

	permit = int(pop.Val().Score)
	if permit > max(w.permits, w.highest) { // other processes use a higher limit
		m.sendWakeUp(w.keys.queue, permit)
		return 0, errCannotBlock // if the waiter blocked again, it would get the same wake-up back
	}
	if list, found := moreUrgentList(lists.Val(), w); found && m.offerWakeUp(ctx, keys.ListQueue(w.keys.queue, list), permit) {
		w.passes.Add(1)
		return 0, errPassedOn
	}
	return permit, nil
}

// pauseWithoutConnection delays the next request of a waiter for which no connection was free.
func (m *master) pauseWithoutConnection(ctx context.Context, atMost time.Duration) {
	select {
	case m.pollers <- struct{}{}:
		backoff.Sleep(ctx, min(backoff.Jitter(pollEvery), atMost))
		<-m.pollers
	default:
		backoff.Sleep(ctx, atMost)
	}
}

// sendWakeUp wakes the next waiter. If that fails, the waiter retries within a second.
func (m *master) sendWakeUp(queue string, permit int) {
	ctx, cancel := context.WithTimeout(context.Background(), maxBlock)
	defer cancel()
	pipe := m.client.Pipeline()
	addWakeUp(ctx, pipe, queue, permit)
	_, _ = pipe.Exec(ctx)
}

// offerWakeUp gives a wake-up to a connection that blocks on the queue, and reports whether one took it. After an error it
// reports false: a duplicate wake-up costs less than a lost one.
func (m *master) offerWakeUp(ctx context.Context, queue string, permit int) bool {
	pipe := m.client.Pipeline()
	addWakeUp(ctx, pipe, queue, permit)
	takenBack := pipe.ZRem(ctx, queue, wakeUpMember(permit)) // removes nothing if a blocked connection has already popped the wake-up
	_, err := pipe.Exec(ctx)
	return err == nil && takenBack.Val() == 0
}

func (m *master) newScripter(behind func(redis.Pipeliner)) scripter {
	return scripter{UniversalClient: m.client, master: m, behind: behind}
}
