package redisstate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/flight"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Cache keeps frequently read rows of the application's database in Redis; each is called a
// state here. Get answers from Redis or calls Load. Writers use Change or Changes, or call
// Invalidate after the write. NewCache makes a Cache, and NewAggregateCache one whose
// states have parts. It is safe for concurrent use.
//
// A Get that begins after a Change or an Invalidate returned gives the state that this left in
// the database, or a newer one. This holds as long as Redis keeps acknowledged writes and the
// clocks of processes differ by less than a minute. A state may be outdated for up to TTL if
// Redis is flushed, evicts keys or loses acknowledged writes in a fail-over, or if someone writes
// to the database without Change and Invalidate.
//
// If a process dies or loses Redis between its commit and the end of its Change, or does
// not know whether it committed, reads of the changed states go to the database for
// ChangeTimeout, or a minute longer if others change them too.
//
// How it works: beside each state Redis keeps a guard, a random word, and a list of the changes
// that are under way. A state is valid only under the guard that it was loaded under.
//
//   - A read gets the guard, or creates it. If it loads the state, it stores that under this guard,
//     unless a change is listed.
//   - A change lists itself and deletes the guard before its commit. After the commit it deletes
//     the guard again, and then leaves the list.
//   - An invalidation deletes the guard.
//
// So nothing that was loaded before a commit is used after it, and since every read asks Redis
// for the guard, this applies everywhere at once.
type Cache[T any] struct {
	*backend
	options CacheOptions[T]
	kind    string // in the names of states
	flights flight.Group[loadKey, T]
	log     *slog.Logger
	logOnce sync.Once // for the first state that cannot be cached

	wait      time.Duration // cacheWait
	skipUntil atomic.Int64  // until when reads do not ask Redis, in Unix nanoseconds

	hits, misses prometheus.Counter
	bypassed     prometheus.Counter // seconds spent in loads that could not be stored
	events       *prometheus.CounterVec
}

// CacheOptions are the settings of a Cache.
type CacheOptions[T any] struct {
	// Kind names the kind of state, for example "workflow": 1 to 40 lower-case letters,
	// digits, "_" or "-". It is part of key names. Caches of one Kind share their states, so
	// they must have the same T.
	Kind string
	// Version is the version of T: up to 40 characters as in Kind. Change it whenever T
	// changes, so that processes do not read states of another version during a rolling
	// deployment. Invalidations apply to all versions. Defaults to none.
	Version string
	// Load reads a state from the database. Required. Callers get its errors, and errors are
	// not cached; return one wrapping ErrNotFound for an id that does not exist.
	//
	// It must read committed data: not from a replica that lags, and not inside a
	// transaction of the caller. Therefore its context has no values of the caller's, except
	// the span and the baggage. The context ends when no caller waits any more, or with
	// Close.
	Load func(ctx context.Context, id string) (T, error)
	// TTL is the longest time that a state is used without loading it again, at least one
	// second. Defaults to one minute.
	TTL time.Duration
	// ChangeTimeout is how long reads go to the database after a Change that did not finish,
	// at least one second. The transaction in a Change may take three quarters of it.
	// Defaults to one minute.
	ChangeTimeout time.Duration
}

// Defaults of CacheOptions.
const (
	DefaultCacheTTL      = time.Minute
	DefaultChangeTimeout = time.Minute
)

var (
	opCacheGet        = operation{"redisstate: get state", stateFamily}
	opCacheInvalidate = operation{"redisstate: invalidate state", stateFamily}
	opCacheChange     = operation{"redisstate: change state", stateFamily}
	opCacheLoad       = operation{"redisstate: load state", stateFamily}
)

const (
	// cacheWait is how long a read waits for Redis, but at most half the time that its caller has.
	cacheWait = 250 * time.Millisecond
	// skipFor is for how long reads skip Redis after it did not answer.
	skipFor = time.Second
	// parallelLoads is how many states one GetMany loads at a time.
	parallelLoads = 8
	// clocksDiffer is by how much the clocks of processes may differ.
	clocksDiffer = time.Minute
)

// loadKey identifies a load. Callers share one only if they saw the same guard: another
// guard may mean that the state has changed since the load began.
type loadKey struct{ id, guard string }

// cacheKind matches valid Kinds and Versions.
var cacheKind = regexp.MustCompile(`^[a-z0-9_-]{1,40}$`)

// NewCache makes a cache on a client, which it never closes. It uses these options:
// Namespace, MaxConfigBytes (of one state; larger ones are not cached), Codec, Compression,
// Keys, RequireEncryption, Logger, Registerer and TracerProvider. No I/O. Errors wrap
// ErrInvalidOptions.
//
// A redis.Ring and a client that reads from replicas are errors, since they could miss an
// invalidation. NewCache cannot detect a client of NewFailoverClient with ReplicaOnly: with
// that one every read is a load and every Change fails.
//
// Set ContextTimeoutEnabled in the client's options, as Conn.Client does. Otherwise calls
// wait for the client's time-outs if Redis does not answer.
func NewCache[T any](client redis.UniversalClient, c CacheOptions[T], o Options) (*Cache[T], error) {
	if err := errors.Join(readsMasters("NewCache", client), c.validate()); err != nil {
		return nil, err
	}
	b, err := newBackend("NewCache", client, o)
	if err != nil {
		return nil, err
	}
	c.TTL = cmp.Or(c.TTL, DefaultCacheTTL)
	c.ChangeTimeout = cmp.Or(c.ChangeTimeout, DefaultChangeTimeout)
	return &Cache[T]{
		backend: b, options: c, kind: c.Kind,
		wait: cacheWait, events: b.metrics.StateCache, log: b.log.With("family", stateFamily, "kind", c.Kind),
		flights:  flight.Group[loadKey, T]{Op: opCacheLoad.name, Ended: opCacheLoad.fail(errors.New("CacheOptions.Load or Options.Codec panicked or ended its goroutine")), Log: b.log},
		hits:     b.metrics.CacheHits.WithLabelValues(telemetry.CacheState),
		misses:   b.metrics.CacheMisses.WithLabelValues(telemetry.CacheState),
		bypassed: b.metrics.CacheBypass.WithLabelValues(telemetry.CacheState),
	}, nil
}

func (c CacheOptions[T]) validate() error {
	var errs []error
	if !cacheKind.MatchString(c.Kind) || c.Version != "" && !cacheKind.MatchString(c.Version) {
		errs = append(errs, invalid(`CacheOptions.Kind is %.60q and CacheOptions.Version %.60q; use 1 to 40 of a-z, 0-9, "_" and "-"`, c.Kind, c.Version))
	}
	if c.Load == nil {
		errs = append(errs, invalid("CacheOptions.Load is missing; it reads a state from the database"))
	}
	if c.TTL != 0 && c.TTL < time.Second || c.ChangeTimeout != 0 && c.ChangeTimeout < time.Second {
		errs = append(errs, invalid("CacheOptions.TTL is %v and CacheOptions.ChangeTimeout %v; use at least 1s, or 0 for the default", c.TTL, c.ChangeTimeout))
	}
	return errors.Join(errs...)
}

// Close makes later calls return ErrClosed. It cancels loads that are under way, which
// return ErrClosed too. It removes nothing from Redis and leaves the client open. Closing
// twice is safe.
func (c *Cache[T]) Close() error {
	c.closed.Store(true)
	c.flights.Close()
	return nil
}

// Get returns the state of an id, from Redis if that has a valid one, else from Load. Callers in
// one process share a Load of the same id, unless the state was invalidated since it began. While
// Redis cannot be used, and while a Change of the state is under way or did not finish, each
// caller runs its own. Callers that share a Load share its result: treat it as read-only. Errors:
// ErrInvalidKey, ErrClosed, and those of Load.
func (c *Cache[T]) Get(ctx context.Context, id string) (state T, err error) {
	if err := c.check(opCacheGet, "state id", id); err != nil {
		return state, err
	}
	seen := c.lookUp(ctx, id)[0]
	if state, ok := c.open(id, seen); ok {
		return state, nil
	}
	return c.load(ctx, id, seen)
}

// GetMany returns the states of several ids. It asks Redis in one round trip, on Cluster
// one per node. The map lacks ids for which Load returned ErrNotFound. Other errors are
// joined and returned with the states that were found.
func (c *Cache[T]) GetMany(ctx context.Context, ids ...string) (map[string]T, error) {
	if err := c.check(opCacheGet, "state id", ids...); err != nil {
		return nil, err
	}
	ids = distinct(ids)
	states := make(map[string]T, len(ids))
	var mu sync.Mutex
	var errs []error
	var loads errgroup.Group
	loads.SetLimit(parallelLoads)
	for i, seen := range c.lookUp(ctx, ids...) {
		if state, ok := c.open(ids[i], seen); ok { // here, since a panic of a Codec is the caller's
			mu.Lock()
			states[ids[i]] = state
			mu.Unlock()
			continue
		}
		loads.Go(func() error {
			state, err := c.load(ctx, ids[i], seen)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				states[ids[i]] = state
			} else if !errors.Is(err, ErrNotFound) {
				errs = append(errs, err)
			}
			return nil
		})
	}
	_ = loads.Wait() // errs has the errors
	return states, errors.Join(errs...)
}

func distinct(ids []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}

// found is what Redis has for an id. Each command has its own error.
type found struct {
	created *redis.StatusCmd // creates the guard, if there was none
	guard   *redis.StringCmd // the guard under which a state is valid now
	changes *redis.IntCmd    // how many changes are under way
	state   *redis.StringCmd
}

// lookUp reads states and their guards. It creates missing guards.
func (c *Cache[T]) lookUp(ctx context.Context, ids ...string) []found {
	pipe, all := c.client.Pipeline(), make([]found, len(ids))
	for i, id := range ids {
		guard, state, changes := c.names(id)
		all[i] = found{
			created: pipe.SetArgs(ctx, guard, rand.Text(), redis.SetArgs{Mode: "NX", TTL: c.options.TTL}),
			guard:   pipe.Get(ctx, guard),
			// Behind the guard: a change that this misses deletes the guard later. Changes that should
			// have ended long ago do not count: their processes died.
			changes: pipe.ZCount(ctx, changes, score(time.Now().Add(-clocksDiffer)), "+inf"),
			state:   pipe.Get(ctx, state),
		}
	}
	_, _ = rediserr.Settle(pipe.Cmds(), c.ask(ctx, func(ctx context.Context) error {
		cmds, err := pipe.Exec(ctx)
		return rediserr.PipelineError(err, cmds)
	}))
	return all
}

// names returns the names of the keys of a state: its guard, itself, and the changes under way.
func (c *Cache[T]) names(id string) (guard, state, changes string) {
	return c.space.StateGuard(c.options.Kind, id), c.space.State(c.kind, id), c.space.StateChanges(c.options.Kind, id)
}

// open decodes the state that Redis has, if it is valid.
func (c *Cache[T]) open(id string, f found) (state T, ok bool) {
	replica := rediserr.ReasonOf(f.created.Err()) == rediserr.ReasonReadOnly // it may lack an invalidation
	guard := f.guard.Val()
	if replica || guard == "" || f.state.Err() != nil {
		return state, false
	}
	sealed, valid := strings.CutPrefix(f.state.Val(), c.lead(guard))
	if !valid {
		c.events.WithLabelValues(telemetry.StateStale).Inc()
		return state, false
	}
	plain, err := c.envelope.Open(stateFamily+":"+c.options.Kind, c.bound(id, guard), []byte(sealed))
	if err == nil {
		err = c.settings.Codec.Unmarshal(plain, &state)
	}
	if err != nil {
		c.unfit(err)
		return state, false
	}
	c.hits.Inc()
	return state, true
}

// lead returns what precedes the encoded state: its guard, and the version of the application.
func (c *Cache[T]) lead(guard string) string { return guard + c.options.Version + ":" }

// bound returns to what an encrypted state is bound, in addition to its kind.
func (c *Cache[T]) bound(id, guard string) string { return c.options.Version + ":" + guard + id }

// load calls CacheOptions.Load and stores its result, unless the state is being changed.
func (c *Cache[T]) load(ctx context.Context, id string, f found) (T, error) {
	c.misses.Inc()
	guard, err := f.guard.Val(), cmp.Or(f.guard.Err(), f.changes.Err())
	if refused := f.created.Err(); !errors.Is(refused, redis.Nil) { // that says there was a guard
		err = cmp.Or(refused, err)
	}
	// Older releases replace the guard by a mark while a change is under way.
	key, mayStore := loadKey{id, guard}, err == nil && f.changes.Val() == 0 && !strings.HasPrefix(guard, "!")
	if !mayStore {
		key.guard = rand.Text() // no caller may join: the state may change after the load began
		if rediserr.Classify(ctx, err) == rediserr.Denied {
			c.warn(opCacheGet.wrap(ctx, "", err))
		}
		c.events.WithLabelValues(telemetry.StateBypass).Inc()
		defer func(began time.Time) { c.bypassed.Add(time.Since(began).Seconds()) }(time.Now())
	}
	state, err := c.flights.Do(ctx, key, func(ctx context.Context) (T, error) {
		// Callers may share the load, so it must not see the transaction of one of them.
		own := baggage.ContextWithBaggage(context.Background(), baggage.FromContext(ctx))
		own, cancel := context.WithCancel(trace.ContextWithSpan(own, trace.SpanFromContext(ctx)))
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		state, err := c.options.Load(own, id)
		if err == nil && mayStore {
			c.store(ctx, id, guard, state)
		}
		return state, err
	})
	if err != nil && c.closed.Load() {
		err = opCacheGet.fail(ErrClosed)
	}
	return state, err
}

// store stores a state that was loaded under a guard. Readers ignore it if the guard has
// changed. An error only costs the next reader a load.
func (c *Cache[T]) store(ctx context.Context, id, guard string, state T) {
	plain, err := marshal(c.settings.Codec, state)
	if err == nil && len(plain) > c.envelope.Limit {
		err = ErrTooLarge
	}
	if err != nil {
		c.unfit(err)
		return
	}
	_, name, _ := c.names(id)
	value := c.lead(guard) + string(c.envelope.Seal(stateFamily+":"+c.options.Kind, c.bound(id, guard), plain))
	_ = c.ask(ctx, func(ctx context.Context) error { return c.client.Set(ctx, name, value, c.options.TTL).Err() })
}

// ask calls do, which sends a request to Redis, with a bounded context. After a failed connection
// or a time-out it asks nothing for a while: the state is in the database too, and each read would
// wait for a server that does not answer.
func (c *Cache[T]) ask(ctx context.Context, do func(context.Context) error) error {
	if time.Now().UnixNano() < c.skipUntil.Load() {
		return errSkipped
	}
	wait := c.wait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2) // leaves time for the load
	}
	bounded, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := do(bounded)
	if ctx.Err() == nil && rediserr.ReasonOf(err).AboutConnection() {
		c.skipUntil.Store(time.Now().Add(skipFor).UnixNano())
	}
	return err
}

var errSkipped = errors.New("no answer from Redis to an earlier request")

// unfit counts a state that cannot be encoded or decoded.
func (c *Cache[T]) unfit(err error) {
	c.events.WithLabelValues(telemetry.StateUnfit).Inc()
	c.warn(err)
}

func (c *Cache[T]) warn(err error) {
	c.logOnce.Do(func() {
		c.log.Warn("A state cannot be cached; every read loads it from the database", "op", opCacheGet.name, "error", err)
	})
}
