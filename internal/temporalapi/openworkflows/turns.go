package openworkflows

import (
	"context"
	"crypto/sha256"
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/keys"
)

// intervalFor returns the time between two sweeps of values with this TTL. It leaves three quarters of the TTL for
// outages, and for times in which no process runs.
func intervalFor(ttl time.Duration) time.Duration {
	const minInterval, maxInterval = 200 * time.Millisecond, 6 * time.Hour
	return min(max(ttl/4, minInterval), maxInterval)
}

// job is a kind of sweep. The other times follow from its interval; their comments have the values for six hours.
type job struct {
	name     string
	interval time.Duration
	sweep    func(context.Context, turn) error
	// isWanted reports whether this process needs a sweep before the interval is over. It may be nil.
	isWanted func(context.Context, turn) bool
}

// checkEvery is the time between a process's checks whether a sweep is due: 15 s.
func (j job) checkEvery() time.Duration { return min(j.interval/8, 15*time.Second) }

// eventsWithin is how long the first events of a run may take to reach Redis: 5 s.
func (j job) eventsWithin() time.Duration { return min(j.interval/8, 5*time.Second) }

// retryAfter is how long a process leaves a job to others after it has failed: 45 min.
func (j job) retryAfter() time.Duration { return j.interval / 8 }

// remembered is the TTL that the key Swept gets at the start of a complete sweep: 32 days. The remaining TTL gives the
// age of that sweep by the clock of Redis, so a process with a wrong clock cannot stop the sweeps.
func (j job) remembered() time.Duration { return 128 * j.interval }

// turn is what a process needs to do a job for one scope.
type turn struct {
	job
	namespace string
	temporal  workflowservice.WorkflowServiceClient
	keys      keys.Sweep
}

// turns does a job whenever it is due, and no other process is doing it. The turns only save work: a sweep that runs
// twice does no harm. It is not safe for concurrent use.
type turns struct {
	job
	keeper *Keeper
	scopes map[scope]*scopeState
}

type scopeState struct {
	sweptAt, failedAt time.Time
	isKnown           bool // sweptAt is from Redis
}

// run checks all scopes regularly, until ctx is done.
func (ts *turns) run(ctx context.Context) {
	o := &ts.keeper.options
	defer o.Age.Delete(ts)
	ts.scopes = make(map[scope]*scopeState)
	connectedAt := time.Now()
	for backoff.Sleep(ctx, backoff.Jitter(ts.checkEvery())) {
		connections := o.Clients.byScope()
		// A worker without a connection cannot sweep, and the metric has to show that.
		if len(connections) > 0 || len(o.Queues()) == 0 {
			connectedAt = time.Now()
		}
		oldest := connectedAt
		for s, temporal := range connections {
			if ts.scopes[s] == nil {
				ts.scopes[s] = &scopeState{sweptAt: time.Now()}
			}
			ts.check(ctx, turn{job: ts.job, namespace: s.namespace, temporal: temporal, keys: ts.keysOf(s)}, ts.scopes[s])
			if sweptAt := ts.scopes[s].sweptAt; sweptAt.Before(oldest) {
				oldest = sweptAt
			}
		}
		o.Age.Set(ts, oldest, ts.interval)
	}
}

// keysOf returns the keys of a scope. Processes whose sweeps would extend other keys, or by other TTLs, take their own turns.
func (ts *turns) keysOf(s scope) keys.Sweep {
	k := ts.keeper
	mapping := runtime.FuncForPC(reflect.ValueOf(k.options.WorkflowID).Pointer()).Name() // "" for nil
	settings := fmt.Appendf(nil, "%q %q %d %d %d %t %q %q", s.server, s.namespace,
		k.TTL, private.Of(k.options.Publisher).Retention, k.options.PayloadTTL, k.options.FixedTTL, k.Space.Channel(""), mapping)
	return k.Space.Sweep(ts.name, fmt.Sprintf("%.8x", sha256.Sum256(settings)))
}

// check sweeps if it is this process's turn. It logs no errors of its own commands: the health monitor reports outages, and
// the metric shows a sweep that is overdue.
func (ts *turns) check(ctx context.Context, t turn, state *scopeState) {
	if t.isWanted == nil && state.isKnown && time.Since(state.sweptAt) < t.interval {
		return
	}
	age, err := ts.age(ctx, t)
	if err != nil {
		return
	}
	state.sweptAt, state.isKnown = time.Now().Add(-age), true
	isWanted := t.isWanted != nil && t.isWanted(ctx, t)
	isDue := age >= t.interval || isWanted
	if !isDue || time.Since(state.failedAt) < t.retryAfter() {
		return
	}
	client, lease := ts.keeper.Client, 4*t.checkEvery()
	if !client.SetNX(ctx, t.keys.Turn, "", lease).Val() {
		return
	}

	started := time.Now()
	err = ts.sweepWithLease(ctx, t, lease)
	elapsed := time.Since(started)
	if err == nil {
		err = client.Set(ctx, t.keys.Swept, "", max(t.remembered()-elapsed, time.Millisecond)).Err()
	}
	// Keep the turn for a moment, because other processes may just have read the old age.
	rest := t.eventsWithin()
	switch {
	case err == nil:
		state.sweptAt = started
	case ctx.Err() == nil:
		// Another process may have better credentials. Any other error may last, and concern only one key, so the whole
		// fleet pauses.
		if code := codeOf(err); code != codes.PermissionDenied && code != codes.Unauthenticated {
			rest = t.retryAfter()
		}
		state.failedAt = time.Now()
		ts.keeper.options.Logger.Warn("the configs, sessions and events of waiting workflows may expire, because they could not be extended; "+
			"the plugin has to list workflows, and to list and describe schedules (docs/configs.md#when-configs-expire)",
			"op", "keep", "sweep", t.name, "error", err)
	}
	client.PExpire(ctx, t.keys.Turn, rest)
}

// age returns the time since the start of the last complete sweep. If Redis knows of none, it makes one due shortly. Until
// then, the events that processes have buffered during a restart of Redis can arrive.
func (ts *turns) age(ctx context.Context, t turn) (time.Duration, error) {
	client := ts.keeper.Client
	left, err := client.PTTL(ctx, t.keys.Swept).Result()
	if err != nil || left >= 0 {
		return t.remembered() - left, err
	}
	if err := client.SetNX(ctx, t.keys.Swept, "", t.remembered()-t.interval+t.eventsWithin()).Err(); err != nil {
		return 0, err
	}
	backoff.Sleep(ctx, t.eventsWithin())
	left, err = client.PTTL(ctx, t.keys.Swept).Result()
	return t.remembered() - max(left, 0), err
}

// sweepWithLease sweeps, and renews the turn meanwhile. It stops renewing after an hour or more, so that a function of
// the program that hangs cannot stop the whole fleet's sweeps.
func (ts *turns) sweepWithLease(ctx context.Context, t turn, lease time.Duration) (err error) {
	renewing, stop := context.WithTimeout(ctx, max(t.interval, time.Hour))
	var renewals sync.WaitGroup
	defer renewals.Wait()
	defer stop()
	renewals.Go(func() {
		for backoff.Sleep(renewing, lease/4) {
			ts.keeper.Client.PExpire(renewing, t.keys.Turn, lease)
		}
	})

	defer func() {
		if cause := recover(); cause != nil { // its value may contain the arguments of a schedule
			err = fmt.Errorf("a function of the program has panicked with a %T", cause)
		}
	}()
	return t.sweep(ctx, t)
}
