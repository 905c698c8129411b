package statecache

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/stored/envelope"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// skipFor is for how long reads skip Redis after it did not answer.
	skipFor = time.Second
	// parallelLoads is how many states one GetMany loads at a time.
	parallelLoads = 8
)

var errSkipped = errors.New("no answer from Redis to an earlier request")

// loadKey identifies a load. Callers share one only if they saw the same guard: another
// guard may mean that the state has changed since the load began.
type loadKey struct{ id, guard string }

// Get returns a state from Redis if that has a valid one, else from Load.
func (e *Engine[T]) Get(ctx context.Context, id string) (state T, err error) {
	if err := e.Check(OpGet, id); err != nil {
		return state, err
	}
	seen := e.lookUp(ctx, id)[0]
	if state, ok := e.open(id, seen); ok {
		return state, nil
	}
	return e.load(ctx, id, seen)
}

// GetMany returns the states of several ids, and the errors of the loads that failed.
func (e *Engine[T]) GetMany(ctx context.Context, ids ...string) (map[string]T, []error) {
	ids = distinct(ids)
	states := make(map[string]T, len(ids))
	var errs []error
	var mu sync.Mutex
	collect := func(id string, state T, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			errs = append(errs, err)
			return
		}
		states[id] = state
	}
	var loads errgroup.Group
	loads.SetLimit(parallelLoads)
	for i, seen := range e.lookUp(ctx, ids...) {
		if state, ok := e.open(ids[i], seen); ok { // on this goroutine, since a panic of a Codec is the caller's
			collect(ids[i], state, nil)
			continue
		}
		loads.Go(func() error {
			state, err := e.load(ctx, ids[i], seen)
			collect(ids[i], state, err)
			return nil
		})
	}
	_ = loads.Wait() // errs has the errors
	return states, errs
}

// found is what Redis has for an id. Each command has its own error.
type found struct {
	created *redis.StatusCmd // creates the guard, if there was none
	guard   *redis.StringCmd // the guard under which a state is valid now
	changes *redis.IntCmd    // how many changes are under way
	state   *redis.StringCmd
}

// err returns why the guard or the number of changes is unknown, or Redis takes no writes.
func (f found) err() error {
	refused := f.created.Err()
	if errors.Is(refused, redis.Nil) { // there was a guard
		refused = nil
	}
	return cmp.Or(refused, f.guard.Err(), f.changes.Err())
}

// changing reports whether a change is under way. Older releases replace the guard by a mark meanwhile.
func (f found) changing() bool {
	return f.changes.Val() != 0 || strings.HasPrefix(f.guard.Val(), "!")
}

// lookUp reads states and their guards. It creates missing guards.
func (e *Engine[T]) lookUp(ctx context.Context, ids ...string) []found {
	pipe := e.Client.Pipeline()
	all := make([]found, len(ids))
	for i, id := range ids {
		keys := e.keysOf(id)
		all[i] = found{
			created: pipe.SetArgs(ctx, keys.guard, rand.Text(), redis.SetArgs{Mode: "NX", TTL: e.TTL}),
			guard:   pipe.Get(ctx, keys.guard),
			// Behind the guard: a change that this misses deletes the guard later.
			changes: pipe.ZCount(ctx, keys.changes, abandonedBefore(time.Now()), "+inf"),
			state:   pipe.Get(ctx, keys.state),
		}
	}
	cmds := pipe.Cmds()
	err := e.ask(ctx, func(ctx context.Context) error {
		_, err := pipe.Exec(ctx)
		return rediserr.PipelineError(err, cmds)
	})
	_, _ = rediserr.Settle(cmds, err) // gives the error to commands that were not sent
	return all
}

// open decodes the state that Redis has, if it is valid.
func (e *Engine[T]) open(id string, f found) (state T, ok bool) {
	replica := rediserr.ReasonOf(f.created.Err()) == rediserr.ReasonReadOnly // it may lack an invalidation
	guard := f.guard.Val()
	if replica || guard == "" || f.state.Err() != nil {
		return state, false
	}
	sealed, valid := strings.CutPrefix(f.state.Val(), e.prefix(guard))
	if !valid {
		e.count(telemetry.StateStale, 1)
		return state, false
	}
	plain, err := e.Envelope.Open(Family+":"+e.Kind, e.boundTo(id, guard), []byte(sealed))
	if err == nil {
		err = e.Unmarshal(plain, &state)
	}
	if err != nil {
		e.unfit(err)
		return state, false
	}
	e.hits.Inc()
	return state, true
}

// prefix returns what precedes the encoded state: its guard, and the version of the application.
func (e *Engine[T]) prefix(guard string) string { return guard + e.Version + ":" }

// boundTo returns to what an encrypted state is bound, in addition to its kind.
func (e *Engine[T]) boundTo(id, guard string) string { return e.Version + ":" + guard + id }

// load calls Load and stores its result, unless the state is being changed.
func (e *Engine[T]) load(ctx context.Context, id string, f found) (T, error) {
	e.misses.Inc()
	key := loadKey{id, f.guard.Val()}
	mayStore := f.err() == nil && !f.changing()
	if !mayStore {
		key.guard = rand.Text() // no caller may join: the state may change after the load began
		if rediserr.Classify(ctx, f.err()) == rediserr.Denied {
			e.warn(e.Wrap(ctx, OpGet, f.err()))
		}
		e.count(telemetry.StateBypass, 1)
		began := time.Now()
		defer func() { e.bypassed.Add(time.Since(began).Seconds()) }()
	}
	state, err := e.flights.Do(ctx, key, func(ctx context.Context) (T, error) {
		state, err := e.loadWithoutValues(ctx, id)
		if err == nil && mayStore {
			e.store(ctx, id, key.guard, state)
		}
		return state, err
	})
	if err != nil {
		closed := e.Check(OpGet)
		return state, cmp.Or(closed, err)
	}
	return state, nil
}

// loadWithoutValues calls Load with only the span and the baggage of ctx. Callers may share the load, so it
// must not see the transaction of one of them.
func (e *Engine[T]) loadWithoutValues(ctx context.Context, id string) (T, error) {
	own := baggage.ContextWithBaggage(context.Background(), baggage.FromContext(ctx))
	own = trace.ContextWithSpan(own, trace.SpanFromContext(ctx))
	own, cancel := context.WithCancel(own)
	defer cancel()
	unlink := context.AfterFunc(ctx, cancel)
	defer unlink()
	return e.Load(own, id)
}

// store stores a state that was loaded under a guard. Readers ignore it if the guard has
// changed. An error only costs the next reader a load.
func (e *Engine[T]) store(ctx context.Context, id, guard string, state T) {
	plain, err := e.Marshal(state)
	if err == nil && len(plain) > e.Envelope.Limit {
		err = envelope.ErrTooLarge
	}
	if err != nil {
		e.unfit(err)
		return
	}
	value := e.prefix(guard) + string(e.Envelope.Seal(Family+":"+e.Kind, e.boundTo(id, guard), plain))
	_ = e.ask(ctx, func(ctx context.Context) error { return e.Client.Set(ctx, e.keysOf(id).state, value, e.TTL).Err() })
}

// ask calls do, which sends a request to Redis, with a bounded context. After a failed connection
// or a time-out it asks nothing for a while: the state is in the database too, and each read would
// wait for a server that does not answer.
func (e *Engine[T]) ask(ctx context.Context, do func(context.Context) error) error {
	if time.Now().UnixNano() < e.skipUntil.Load() {
		return errSkipped
	}
	wait := e.Wait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2) // leaves time for the load
	}
	bounded, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := do(bounded)
	if ctx.Err() == nil && rediserr.ReasonOf(err).AboutConnection() {
		e.skipUntil.Store(time.Now().Add(skipFor).UnixNano())
	}
	return err
}

// unfit counts a state that cannot be encoded or decoded.
func (e *Engine[T]) unfit(err error) {
	e.count(telemetry.StateUnfit, 1)
	e.warn(err)
}

func (e *Engine[T]) warn(err error) {
	e.warnOnce.Do(func() {
		e.Log.Warn("A state cannot be cached; every read loads it from the database", "op", OpGet, "error", err)
	})
}
