package limits

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

const (
	// syncEvery is the interval at which a View reads Redis while it has names.
	syncEvery = 200 * time.Millisecond
	// staleAfter is for how long a View trusts a reply.
	staleAfter = time.Second
	// forgetAfter is for how long a View keeps a name that nobody uses.
	forgetAfter = time.Minute
)

// View is what one process knows about limits. Only Read and Close ever wait. It is safe for concurrent use.
type View struct {
	client  redis.UniversalClient
	space   keys.Space
	log     *slog.Logger
	process string // for people
	id      string // unique

	syncNow chan struct{} // has one element if a sync is due
	stop    context.CancelFunc
	stopped chan struct{}

	mu        sync.Mutex
	entries   map[ID]*entry
	overrides table[override]
	backoffs  table[millis]
	skew      time.Duration // Redis' clock minus this machine's
	syncedAt  time.Time
	denied    bool // Redis has rejected the last sync, and no retry will change that
	closed    bool
}

// entry is what a View has of one name.
type entry struct {
	base   Values // the highest concurrency that a caller has given lately, with its rate
	baseAt time.Time
	usedAt time.Time

	backoff       time.Time // the latest that this process has asked for
	backoffUnsent bool
	budget        time.Time     // Redis' time of the budget, with what this process has spent since
	budgetKnown   bool          // Redis has been asked for it
	unsent        time.Duration // spent, and in no batch yet

	changed  chan struct{} // nil while nobody listens
	reported summary       // what the listeners know
	waiters  map[string]*waiter

	starts     starts
	identities []string // under which this process polls the task queue
}

// summary has what closes State.Changed. It does not depend on the caller's base values.
type summary struct {
	concurrency, highest int
	reason               Reason
}

// NewView returns a View, which sends nothing until a name is used. process names this process in Admin.List.
// Close the View after use.
func NewView(client redis.UniversalClient, space keys.Space, process string, log *slog.Logger) *View {
	ctx, stop := context.WithCancel(context.Background())
	v := &View{
		client:  client,
		space:   space,
		log:     log,
		process: process,
		id:      rand.Text(),
		syncNow: make(chan struct{}, 1),
		stop:    stop,
		stopped: make(chan struct{}),
		entries: make(map[ID]*entry),
	}
	go v.run(ctx)
	return v
}

// State returns what applies to a limit whose values in the code are base. At the first use of a View or of a
// queue, its Reason is Unavailable until Redis has responded.
func (v *View) State(id ID, base Values) State {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	e := v.use(id, now)
	if base.Concurrency >= e.base.Concurrency || now.Sub(e.baseAt) > forgetAfter {
		e.base, e.baseAt = base, now
	}

	v.notify(id, e, now)
	if e.changed == nil {
		e.changed = make(chan struct{})
		e.reported = v.summarize(id, e, now)
	}
	state := v.stateOf(id, e, base, now)
	state.Changed = e.changed
	return state
}

// Read is State, but waits while the Reason is Unavailable. So it does no I/O while the View is in use and Redis
// responds. It returns the error of ctx, or rediserr.ErrClosed.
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
	v.mu.Lock()
	defer v.mu.Unlock()
	id, now := ID{Kind: Queue, Name: queue}, time.Now()
	values, _ := v.overrides.entries[id.String()].apply(base, v.redisTime(now))
	if values.TokensPerMinute <= 0 || tokens == 0 {
		return
	}

	e := v.use(id, now)
	cost := capCost(float64(tokens) / float64(values.TokensPerMinute) * float64(time.Minute))
	e.unsent = capCost(float64(e.unsent + cost))
	e.budget = charge(e.budget, cost, now)
	v.notify(id, e, now)
	v.Refresh()
}

// capCost bounds a number of nanoseconds by the distance between a full budget and the deepest debt.
func capCost(cost float64) time.Duration {
	const most = float64(MaxDelay + Burst)
	return time.Duration(min(max(cost, -most), most))
}

// charge moves the time of a budget, as sync.lua does.
func charge(budget time.Time, cost time.Duration, now time.Time) time.Time {
	debt := max(budget.Sub(now), -Burst) + cost
	return now.Add(min(max(debt, -Burst), MaxDelay))
}

// Backoff lets nothing start under a limit for d, or MaxDelay if that is shorter. It never shortens a backoff.
func (v *View) Backoff(id ID, d time.Duration) {
	if d <= 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	e := v.use(id, now)
	if end := now.Add(min(d, MaxDelay)); end.After(e.backoff) {
		e.backoff, e.backoffUnsent = end, true
		v.notify(id, e, now)
		v.Refresh()
	}
}

// Refresh starts the next sync now. Calls during a sync cause one more.
func (v *View) Refresh() {
	select {
	case v.syncNow <- struct{}{}:
	default:
	}
}

// Close sends what is still unsent, and removes the report of this process. It returns the error of ctx if that
// ends first; the rest then ends in the background within seconds. Close may be called again.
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

// The callers of the methods below hold the mutex.

// use returns the entry of a name, and keeps it from being forgotten.
func (v *View) use(id ID, now time.Time) *entry {
	e := v.entries[id]
	if e == nil {
		if len(v.entries) == 0 || !v.isFresh(now) || id.Kind == Queue {
			v.Refresh()
		}
		e = new(entry)
		v.entries[id] = e
	}
	e.usedAt = now
	return e
}

func (v *View) redisTime(now time.Time) millis { return millisOf(now.Add(v.skew)) }

func (v *View) isFresh(now time.Time) bool { return now.Sub(v.syncedAt) < staleAfter }

func (v *View) stateOf(id ID, e *entry, base Values, now time.Time) State {
	stored, redisNow := id.String(), v.redisTime(now)
	set := v.overrides.entries[stored]
	var s State
	s.Values, s.Highest = set.apply(base, redisNow)

	known := v.isFresh(now) && (id.Kind != Queue || e.budgetKnown)
	if v.closed || (!known && !v.denied) {
		s.Reason = Unavailable
		return s
	}
	paused := set.Pause.appliesAt(redisNow)
	if paused && set.Pause.Until == 0 {
		s.Reason = Paused
		return s
	}

	waitFor := func(reason Reason, end time.Time) {
		if end.After(now) && end.After(s.NotBefore) {
			s.Reason, s.NotBefore = reason, end
		}
	}
	local := func(at millis) time.Time { return now.Add(time.Duration(at-redisNow) * time.Millisecond) }
	waitFor(Budget, e.budget)
	waitFor(Backoff, e.backoff)
	waitFor(Backoff, local(v.backoffs.entries[stored]))
	if paused {
		waitFor(Paused, local(set.Pause.Until))
	}
	return s
}

func (v *View) summarize(id ID, e *entry, now time.Time) summary {
	s := v.stateOf(id, e, Values{}, now)
	return summary{concurrency: s.Concurrency, highest: s.Highest, reason: s.Reason}
}

// notify closes the entry's channel if its listeners know something else than what applies now.
func (v *View) notify(id ID, e *entry, now time.Time) {
	if e.changed != nil && v.summarize(id, e, now) != e.reported {
		e.wake()
	}
}

func (e *entry) wake() {
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

// review notifies all listeners and forgets unused names. It reports whether names are left.
func (v *View) review(now time.Time) (inUse bool) {
	for id, e := range v.entries {
		busy := len(e.waiters) > 0 || e.unsent != 0 || e.backoff.After(now)
		if busy || now.Sub(e.usedAt) < forgetAfter {
			v.notify(id, e, now)
			continue
		}
		e.wake() // a listener uses the name again
		delete(v.entries, id)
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
		case <-v.syncNow: // a name is used
		case <-ctx.Done():
			s.flush()
			return
		}

		inUse, idle := context.WithCancel(ctx)
		var loops sync.WaitGroup
		loops.Go(func() { s.syncUntil(inUse) })
		loops.Go(func() { v.reportUntil(inUse) })
		v.reviewWhileInUse(ctx)
		idle()
		loops.Wait()
		v.refreshIfInUse() // the ending loop may have taken the signal of a new name
	}
}

func (v *View) refreshIfInUse() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.entries) > 0 && !v.closed {
		v.Refresh()
	}
}

func (v *View) reviewWhileInUse(ctx context.Context) {
	for inUse := true; inUse && sleep(ctx, reviewEvery); {
		v.mu.Lock()
		inUse = v.review(time.Now())
		v.mu.Unlock()
	}
}

// notifyAll is notify for all names. The caller holds the mutex.
func (v *View) notifyAll(now time.Time) {
	for id, e := range v.entries {
		v.notify(id, e, now)
	}
}
