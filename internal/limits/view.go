package limits

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

const (
	// syncEvery is the interval at which a View reads Redis while any limit or lock is in use.
	syncEvery = 200 * time.Millisecond
	// idleSyncEvery is the longer interval of an idle process, which saves commands that managed Redis would bill. A
	// process is idle if it has not acquired a permit, spent tokens or backed off for idleAfter. No activity starts on
	// outdated state, because each grant is followed by a Sync.
	idleSyncEvery = 400 * time.Millisecond
	idleAfter     = 2 * time.Second
	// staleAfter is for how long a View trusts a reply.
	staleAfter = time.Second
	// forgetAfter is for how long a View keeps a name that nobody uses.
	forgetAfter = time.Minute
)

// View is what one process knows about limits. Only Read and Close ever wait. It is safe for concurrent use.
type View struct {
	client   redis.UniversalClient
	space    keys.Space
	log      *slog.Logger
	id       string // a random id that identifies this View in Redis
	reporter *Reporter

	syncNow chan struct{} // has one element if a sync is due
	stop    context.CancelFunc
	stopped chan struct{}

	mu sync.Mutex // lock it before the Reporter's mutex
	replica
	nextSync chan struct{} // is closed when the sync that begins next has ended; nil while nobody waits for that
}

// NewView returns a View, which sends nothing until a name is used. process names this process in Admin.List.
// Close the View after use.
func NewView(client redis.UniversalClient, space keys.Space, process string, log *slog.Logger) *View {
	ctx, stop := context.WithCancel(context.Background())
	v := &View{
		client:  client,
		space:   space,
		log:     log,
		id:      rand.Text(),
		syncNow: make(chan struct{}, 1),
		stop:    stop,
		stopped: make(chan struct{}),
		entries: make(map[ID]*entry),
	}
	v.reporter = &Reporter{view: v, process: process, tallies: make(map[ID]*tally)}
	go v.run(ctx)
	return v
}

// Reporter returns the View's Reporter, which counts this process's use of limits for Admin.List.
func (v *View) Reporter() *Reporter { return v.reporter }

// State returns the current state of a limit. base has the values that the worker's code configures. At the first use
// of a View or of a queue limit, the state's Reason is Unavailable until Redis has responded.
func (v *View) State(id ID, base Values) State {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	e := v.use(id, now)
	e.noteBase(base, now)

	v.notify(id, e, now)
	if e.changed == nil {
		e.changed = make(chan struct{})
		e.reported = v.summarize(id, e, now)
	}
	state := v.stateOf(id, e, base, now)
	state.Changed = e.changed
	return state
}

// Read returns the state of a limit. Unlike State, it waits while the Reason is Unavailable. So it does no I/O while
// the View is in use and Redis responds. It returns the error of ctx, or rediserr.ErrClosed.
func (v *View) Read(ctx context.Context, id ID, base Values) (State, error) {
	for {
		state := v.State(id, base)
		if state.Reason != Unavailable {
			return state, nil
		}
		select {
		case <-state.Changed:
		case <-v.stopped:
			return state, fmt.Errorf("limits: read: the view is %w", rediserr.ErrClosed)
		case <-ctx.Done():
			return state, ctx.Err()
		}
	}
}

// Spend charges tokens to the budget of a task queue, or refunds a negative number. It does nothing if neither
// base nor an override has a budget.
func (v *View) Spend(queue string, base Values, tokens int) {
	v.charge(queue, base, charges{spent: float64(tokens)})
}

// Expect reports that a worker pulls a task that will probably spend this many tokens. The limit is then Paced on all
// workers until the budget has earned them, for at most Burst. The budget itself is not charged.
func (v *View) Expect(queue string, base Values, tokens float64) {
	v.charge(queue, base, charges{expected: tokens})
}

func (v *View) charge(queue string, base Values, c charges) {
	v.mu.Lock()
	defer v.mu.Unlock()
	id, now := ID{Kind: Queue, Name: queue}, time.Now()
	e := v.use(id, now)
	e.noteBase(base, now)
	if b := v.budgetOf(id, e, now); b.rate > 0 && c != (charges{}) {
		b.add(c, now)
		v.notify(id, e, now)
		v.refresh()
	}
}

// Backoff keeps activities from starting under a limit for d, or MaxDelay if that is shorter. It never shortens a backoff.
func (v *View) Backoff(id ID, d time.Duration) {
	if d <= 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	e := v.use(id, now)
	if end := now.Add(min(d, MaxDelay)); end.After(e.backoff) {
		e.backoff = end
		v.notify(id, e, now)
		v.refresh()
	}
}

// NoteGrant records the highest permit that a successful request has found in use, so that later requests need not
// check the permits above it. requested is the state with which the request was made, and highestTaken is the result of
// locking.Lease.HighestTaken.
func (v *View) NoteGrant(requested State, highestTaken int) {
	if c := requested.census; c != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		c.highest = min(c.highest, highestTaken)
	}
}

// Flush waits until this process's spent tokens and backoffs for a limit are in Redis. Call it before releasing a
// permit, so that the next holder's Sync sees them. Like Sync, it gives up if Redis is unavailable or denies the sync.
func (v *View) Flush(ctx context.Context, id ID) {
	v.mu.Lock()
	e := v.entries[id]
	hasNews := e != nil && e.hasNews(time.Now())
	v.mu.Unlock()
	if hasNews {
		v.Sync(ctx)
	}
}

// Sync waits until the View knows all that Redis had at the time of the call. Call it after acquiring a permit, whose
// last holder may have met a 429 or used up the budget. It gives up if Redis is unavailable or denies the sync.
func (v *View) Sync(ctx context.Context) {
	v.mu.Lock()
	if v.denied || !v.isFresh(time.Now()) {
		v.mu.Unlock()
		return
	}
	if v.nextSync == nil {
		v.nextSync = make(chan struct{})
	}
	done := v.nextSync
	v.mu.Unlock()

	v.refresh()
	select {
	case <-done:
	case <-time.After(opTimeout):
	case <-v.stopped:
	case <-ctx.Done():
	}
}

// refresh starts the next sync now. Calls during a sync cause one more.
func (v *View) refresh() {
	select {
	case v.syncNow <- struct{}{}:
	default:
	}
}

// Close sends the remaining spent tokens and backoffs, and removes the report of this process. If ctx is done first,
// Close returns its error, and the work finishes in the background within seconds. Close may be called again.
func (v *View) Close(ctx context.Context) error {
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.stop()
	select {
	case <-v.stopped:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("limits: close: %w", context.Cause(ctx))
	}
}

// touch keeps a name from being forgotten, and returns the time on Redis' clock.
func (v *View) touch(id ID) (redisNow time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	v.use(id, now)
	return now.Add(v.skew)
}

// usages returns the values of each name in use, and Redis' clock minus this machine's.
func (v *View) usages() (_ map[ID]Usage, skew time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	usages, now := make(map[ID]Usage, len(v.entries)), time.Now()
	for id, e := range v.entries {
		usages[id] = Usage{Base: e.base, Uses: v.stateOf(id, e, e.base, now).Values}
	}
	return usages, v.skew
}

// use returns the entry of a name, and keeps it from being forgotten. The caller holds the mutex.
func (v *View) use(id ID, now time.Time) *entry {
	e := v.entries[id]
	if e == nil {
		if len(v.entries) == 0 || !v.isFresh(now) || id.Kind == Queue {
			v.refresh()
		}
		e = new(entry)
		v.entries[id] = e
	}
	e.usedAt = now
	return e
}

// review notifies all listeners and forgets unused names. It reports whether names are left. The caller holds the mutex.
func (v *View) review(now time.Time) (inUse bool) {
	for id, e := range v.entries {
		busy := v.reporter.hasWaiters(id) || e.hasNews(now)
		if busy || now.Sub(e.usedAt) < forgetAfter {
			v.notify(id, e, now)
			continue
		}
		// The entry is about to be deleted. Wake its listeners, so that any who still need the limit read it again.
		e.wake()
		delete(v.entries, id)
		v.reporter.forget(id)
	}
	return len(v.entries) > 0
}

// run does the work of a View until Close. Each of the three loops has its own goroutine, so that neither a silent
// Redis nor a large report delays the others.
func (v *View) run(ctx context.Context) {
	defer close(v.stopped)
	s := &syncer{View: v}
	for {
		select {
		case <-v.syncNow: // a limit or lock has come into use
		case <-ctx.Done():
			s.flush()
			return
		}

		inUse, idle := context.WithCancel(ctx)
		var loops sync.WaitGroup
		loops.Go(func() { s.syncUntil(inUse) })
		loops.Go(func() { v.reporter.reportUntil(inUse) })
		v.reviewWhileInUse(ctx)
		idle()
		loops.Wait()
		v.refreshIfInUse() // syncUntil may have consumed the syncNow signal for a new name just before it stopped
	}
}

func (v *View) refreshIfInUse() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.entries) > 0 && !v.closed {
		v.refresh()
	}
}

func (v *View) reviewWhileInUse(ctx context.Context) {
	for inUse := true; inUse && backoff.Sleep(ctx, reviewEvery); {
		v.mu.Lock()
		inUse = v.review(time.Now())
		v.mu.Unlock()
	}
}
