package queuelimit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/locking"
)

// ErrClosed is returned by Claim after Close.
var ErrClosed = errors.New("queuelimit: the worker has stopped")

// Resources are what a Pool needs once Redis is open. All are required.
type Resources struct {
	Locks     locking.LockManager
	View      *limits.View
	Health    Health
	Telemetry *telemetry.Telemetry
}

// Health reports whether Redis is available.
type Health interface {
	Available() bool
	Changed() <-chan struct{} // is closed at the next change
}

// Pool has the permits of one worker for one task queue. It is safe for concurrent use.
type Pool struct {
	id    limits.ID
	base  limits.Values
	inner worker.SlotSupplier
	build uint16 // a hash of the build id; 0 without Worker Versioning

	review   chan struct{} // wakes the supplier goroutine after the pool has changed
	stopping chan struct{} // is closed when the worker may not poll any more
	closing  chan struct{}
	tasks    sync.WaitGroup // the supplier goroutine, and the goroutines that release permits in Redis

	longestWait atomic.Int64 // see LongestWait

	mu         sync.Mutex
	res        *Resources // nil before Start
	metrics    metrics
	slots      []*slot              // the slots of open polls, and of tasks that have not claimed a permit yet; oldest first
	pollers    []chan *slot         // one channel for each call that waits in ReserveSlot
	claims     []*claim             // the attempts that wait in Claim, by priority and then by age
	claimed    chan struct{}        // is closed and replaced when a claim starts to wait
	running    map[*Permit]struct{} // the permits that attempts have claimed and not yet released
	usual      usage
	isStopping bool
	closed     bool

	expectsBacklog bool // tasks probably wait in Temporal, so an open poll keeps its permit
	mustRegister   bool // the worker must poll even without a permit; see UseVersioning
	hasGroups      bool // see NotePollerGroups
	lastPriority   int  // the priority of the last task that arrived; the backlog's next task probably has the same

	lastSlowGrant time.Time // when the worker last got a permit after waiting scarceAfter or longer
	// lastWaiter identifies, by its Task.Arrived, the last task that has released a permit and then got another. It is
	// zero if the worker has opened a poll since then.
	lastWaiter time.Time
	crowd      crowd
}

// Task is what a Pool has to know about an attempt.
type Task struct {
	Priority  int       // a lower number is served first
	Scheduled time.Time // when the task was scheduled, on this machine's clock
	Arrived   time.Time // when the task arrived in this worker
	HadPermit bool      // the attempt has released a permit, and claims another
}

// claim is an attempt that waits for a permit.
type claim struct {
	Task
	granted chan *Permit
}

func (c *claim) compare(other *claim) int {
	return cmp.Or(cmp.Compare(c.Priority, other.Priority), c.Scheduled.Compare(other.Scheduled))
}

// briefWait separates brief waits for a lock or limit from long ones. A task that arrived less than this long ago gets
// its permit back before any poll gets one.
const briefWait = time.Second

// competesWithBacklog reports whether the task shares the permits and the token budget with polls, instead of going
// before them. Tasks that have waited for a lock or limit could otherwise take everything, and overtake the priorities and
// fairness keys of the backlog.
func (t Task) competesWithBacklog() bool {
	const highestPriority = 1 // nothing in the backlog can be more urgent
	return t.HadPermit && time.Since(t.Arrived) > briefWait && t.Priority > highestPriority
}

// New returns the Pool of a task queue. base is the limit that the code configures, and its Concurrency must be at
// least 1. inner supplies the worker's own slots. The worker does not poll before Start.
func New(queue string, base limits.Values, inner worker.SlotSupplier) *Pool {
	return &Pool{
		id:       limits.ID{Kind: limits.Queue, Name: queue},
		base:     base,
		inner:    inner,
		review:   make(chan struct{}, 1),
		stopping: make(chan struct{}),
		closing:  make(chan struct{}),
		claimed:  make(chan struct{}),
		running:  make(map[*Permit]struct{}),

		expectsBacklog: true,
	}
}

// UseVersioning tells the Pool that its worker uses Worker Versioning. Call it before Start.
//
// The worker then keeps a poll open until it gets its first task, even if the limit is full or paused, or Redis is
// unavailable: Temporal accepts a build as the current version only after it has polled. Also, the worker's polls yield
// permits only to waiting attempts of the same build. Workers of other builds do not poll for this build's backlog, so
// yielding to them could starve that backlog.
func (p *Pool) UseVersioning(buildID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.build = uint16(crc32.ChecksumIEEE([]byte(buildID)))
	p.mustRegister = true
}

// NotePollerGroups reports that the server has poller groups. A poll then sees only the tasks of its group.
func (p *Pool) NotePollerGroups() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasGroups = true
}

// Start lets the Pool acquire permits. It does not wait for Redis. A second Start, and one after Close, does nothing.
func (p *Pool) Start(res Resources) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.res != nil || p.closed {
		return
	}
	p.res = &res
	p.metrics = newMetrics(res.Telemetry.Metrics, p.id.Name)
	p.tasks.Go((&supplier{Pool: p}).run)
}

// TryClaim returns a permit, without I/O, or nil if the Pool has none or the limit lets nothing start.
func (p *Pool) TryClaim(task Task) *Permit {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tryClaim(task)
}

// Claim returns a permit, and waits for one if necessary. Waiting tasks are served by priority, and then oldest first.
// It returns the error of ctx, or ErrClosed.
func (p *Pool) Claim(ctx context.Context, task Task) (*Permit, error) {
	c := &claim{Task: task, granted: make(chan *Permit, 1)}
	p.mu.Lock()
	if permit := p.tryClaim(task); permit != nil {
		p.mu.Unlock()
		return permit, nil
	}
	p.noteArrival(task)
	at, _ := slices.BinarySearchFunc(p.claims, c, (*claim).compare)
	p.claims = slices.Insert(p.claims, at, c)
	close(p.claimed)
	p.claimed = make(chan struct{})
	p.mu.Unlock()
	p.wakeSupplier()

	var err error
	select {
	case permit := <-c.granted:
		return permit, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-p.closing:
		err = ErrClosed
	}

	p.mu.Lock()
	wasWaiting := remove(&p.claims, c)
	p.mu.Unlock()
	p.wakeSupplier()
	if !wasWaiting {
		(<-c.granted).Release()
	}
	return nil, err
}

// State returns the current state of the queue limit. State.Why describes why Claim waits.
func (p *Pool) State() limits.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state()
}

// LongestWait returns the longest time for which any worker of this build has been waiting for a permit for its attempts. Only
// attempts with the same priority as this worker's next claim count. The result is up to a second old, and 0 if it is unknown.
func (p *Pool) LongestWait() time.Duration { return time.Duration(p.longestWait.Load()) }

// scarceAfter defines when permits are scarce: after a request for a permit has taken at least this long, IsScarce is
// true for the same length of time.
const scarceAfter = 2 * time.Second

// IsScarce reports whether the worker has just had to wait long for a permit. An attempt that releases its permit is
// then unlikely to get another soon.
func (p *Pool) IsScarce() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.lastSlowGrant) < scarceAfter
}

// IsPaced reports whether the task has to wait for the token budget like a poll.
func (p *Pool) IsPaced(task Task) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isPaced(task, p.state())
}

// Backoff keeps the queue's activities from starting on any worker for d. It does not wait. Before Start it does nothing.
func (p *Pool) Backoff(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.res != nil {
		p.res.View.Backoff(p.id, d)
	}
}

// StopPolling releases the permits of open polls, and allows no further poll. Attempts can still claim permits.
func (p *Pool) StopPolling() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopPolling()
	p.releaseUnclaimed(func(s *slot) bool { return !s.hasTask })
}

// Close releases the permits that no attempt has, and ends Claim. It waits for the releases that have begun, and
// returns the error of ctx if that ends first. An activity that still runs keeps its permit until it releases it,
// or until the lock manager closes. Close may be called again.
func (p *Pool) Close(ctx context.Context) error {
	p.mu.Lock()
	if !p.closed {
		p.releaseUnclaimed(func(*slot) bool { return true })
		p.stopPolling()
		p.closed = true
		close(p.closing)
	}
	p.mu.Unlock()

	done := make(chan struct{})
	go func() {
		p.tasks.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("queuelimit: close: permits are still being released: %w", context.Cause(ctx))
	}
}

// Permit is the right of one attempt to run. Unlike a lease, it has no context: if Redis loses the permit, the attempt
// keeps running.
type Permit struct {
	pool  *Pool
	lease *locking.Lease // the supplier replaces the lease if it is lost; guarded by the pool's mutex
	spent float64        // the tokens that the attempt has spent; guarded by the pool's mutex
}

// CountStart counts the attempt in the limit's starts per minute. Call it when the code starts: an attempt may claim
// several permits while it waits for its locks. A nil Permit does nothing.
func (permit *Permit) CountStart() {
	if permit != nil {
		permit.pool.res.View.Reporter().CountStart(permit.pool.id)
	}
}

// Spend charges tokens to the queue's budget, or refunds a negative number, also after Release. It does not wait. A
// nil Permit does nothing.
func (permit *Permit) Spend(tokens int) {
	if permit == nil {
		return
	}
	p := permit.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	permit.spent += float64(tokens)
	p.metrics.countTokens(tokens)
	p.res.View.Spend(p.id.Name, p.base, tokens)
}

// Release returns the permit, without waiting for Redis. Any goroutine may call it, more than once, and while the
// activity still has its slot. A nil Permit does nothing.
func (permit *Permit) Release() { permit.release(false) }

// handOverTime is how long the next holder of a lock needs to ask for a permit: about four round trips to Redis.
const handOverTime = 20 * time.Millisecond

// HandOver releases the permit after a short delay. Use it instead of Release if the attempt has just released a lock
// or limit for which others wait. The lock's next holder, on any worker, is about to ask for a permit, and without the
// delay a poll would get it first.
func (permit *Permit) HandOver() { permit.release(true) }

func (permit *Permit) release(isHandOver bool) {
	if permit == nil {
		return
	}
	p := permit.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, runs := p.running[permit]; runs {
		delete(p.running, permit)
		p.metrics.inUse.Dec()
		p.usual.add(permit.spent, p.state().TokensPerMinute)
		if isHandOver && len(p.claims) == 0 {
			p.releaseAfter(p.untilNextClaim(), permit.lease)
		} else {
			p.release(permit.lease)
		}
	}
}

func (p *Pool) wakeSupplier() {
	select {
	case p.review <- struct{}{}:
	default:
	}
}

// The callers of the methods below hold the mutex.

func (p *Pool) stopPolling() {
	if !p.isStopping {
		p.isStopping = true
		close(p.stopping)
	}
}

func (p *Pool) state() limits.State {
	if p.res == nil {
		return limits.State{Values: p.base, Highest: p.base.Concurrency, Reason: limits.Unavailable}
	}
	state := p.res.View.State(p.id, p.base)
	if !p.res.Health.Available() {
		state.Reason, state.NotBefore = limits.Unavailable, time.Time{}
	}
	return state
}

// isPaced reports whether a task has to wait for the token budget as a poll does. That applies only to tasks that claim
// a permit again after a wait for a lock or limit. The first such task after each poll is exempt, so that only a series
// of them has to take turns with the backlog. The task stays exempt if it has to release its permit again.
func (p *Pool) isPaced(task Task, state limits.State) bool {
	isExempt := p.lastWaiter.IsZero() || p.lastWaiter.Equal(task.Arrived) || !task.competesWithBacklog()
	return state.Paced && !isExempt
}

func (p *Pool) tryClaim(task Task) *Permit {
	state := p.state()
	if state.Reason != limits.Open {
		return nil
	}
	usable := func(s *slot) bool { return s.lease != nil && s.grantedOf <= state.Concurrency && s.lease.Err() == nil }
	i := slices.IndexFunc(p.slots, func(s *slot) bool { return s.hasTask && usable(s) })
	if i < 0 {
		i = slices.IndexFunc(p.slots, usable)
	}
	if i < 0 {
		return nil
	}
	lease := p.slots[i].takeLease()
	p.noteArrival(task)
	return p.newPermit(lease, task)
}

func (p *Pool) newPermit(lease *locking.Lease, task Task) *Permit {
	// Announce the expected tokens again for a task that gets a further permit. The estimate is an average per permit,
	// not per task, and so far it was announced only for the task's first permit.
	if task.HadPermit {
		p.expectTask()
		p.lastWaiter = task.Arrived
		p.crowd.note(task)
	}
	permit := &Permit{pool: p, lease: lease}
	p.running[permit] = struct{}{}
	p.metrics.inUse.Inc()
	return permit
}

// release releases a lease in the background. It first sends this process's spent tokens and backoffs to Redis, so that
// the permit's next holder sees them. Package locking retries a release that Redis does not confirm.
func (p *Pool) release(lease *locking.Lease) { p.releaseAfter(func() {}, lease) }

// untilNextClaim returns a function that waits for the next claim in this worker, for at most handOverTime.
func (p *Pool) untilNextClaim() (wait func()) {
	claimed := p.claimed
	return func() {
		select {
		case <-claimed:
		case <-time.After(handOverTime):
		}
	}
}

func (p *Pool) releaseAfter(wait func(), lease *locking.Lease) {
	release := func() {
		wait()
		p.res.View.Flush(context.Background(), p.id)
		_ = lease.Release(context.Background())
	}
	if p.closed { // Close may already be in p.tasks.Wait, so do not add to the WaitGroup
		go release()
		return
	}
	p.tasks.Go(release)
}

// remove deletes an element from a list, and reports whether the list had it.
func remove[T comparable](list *[]T, element T) bool {
	i := slices.Index(*list, element)
	if i >= 0 {
		*list = slices.Delete(*list, i, i+1)
	}
	return i >= 0
}

func takeFirst[T any](list *[]T) T {
	first := (*list)[0]
	*list = slices.Delete(*list, 0, 1)
	return first
}
