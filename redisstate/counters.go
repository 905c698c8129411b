package redisstate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Limits of counters and gauges.
const (
	// CountersTTL is how long the counters of a namespace are kept after the last write to any of
	// them. The same holds for gauges. Snapshot and Collector extend both, at most once a day.
	CountersTTL = 30 * 24 * time.Hour
	// MaxCounters is how many counters, and how many gauges, a Collector exports. Their names
	// become metric label values.
	MaxCounters = 256
	// MaxCounterNameBytes is the maximum length of a name.
	MaxCounterNameBytes = 64
)

// ErrOutcomeUnknown means that the connection broke before Redis replied, so the update was applied
// either once or not at all. If you retry the call, it may be applied twice.
var ErrOutcomeUnknown = errors.New("the update may or may not have been applied")

// Counters are numbers that all processes of a namespace share: counters, which only increase, and
// gauges. Redis keeps each kind in one hash. Create them with [NewCounters]. They are safe for
// concurrent use and run nothing in the background.
//
// Each update is applied at most once. Unlike other commands, an update is not retried if its reply
// was lost; the error then wraps both [ErrOutcomeUnknown] and [ErrUnavailable].
//
// Names are 1 to [MaxCounterNameBytes] characters from a-z, 0-9 and '_'. Use a fixed set of them, never ids.
//
// Do not use Counters for accounting: an expiry, a flush or a failover loses them.
//
// Every method may return errors wrapping ErrUnavailable, [ErrDenied], [ErrClosed] or [ErrWrongType], and
// the context's error if it is canceled or times out.
type Counters struct {
	*backend
}

// NewCounters creates counters that use client and never close it. It uses only [Options.Namespace]
// and the telemetry options, and does no I/O. Errors wrap [ErrInvalidOptions].
//
// With the plugin, the usual way to get counters is Plugin.Counters.
func NewCounters(client redis.UniversalClient, o Options) (*Counters, error) {
	b, err := newBackend("NewCounters", client, o)
	if err != nil {
		return nil, err
	}
	return &Counters{b}, nil
}

// Incr adds delta, which must not be negative, to a counter and returns its new value. A
// delta of 0 creates the counter. Errors: ErrInvalidKey for the name, ErrInvalidValue for
// delta, ErrOutcomeUnknown.
func (c *Counters) Incr(ctx context.Context, name string, delta int64) (int64, error) {
	if delta < 0 {
		return 0, opIncr.fail(fmt.Errorf("%w: %d is negative; counters only increase, so use a gauge", ErrInvalidValue, delta))
	}
	var reply *redis.IntCmd
	err := c.update(ctx, opIncr, c.space.Counters(), name, func(p redis.Pipeliner) {
		reply = p.HIncrBy(ctx, c.space.Counters(), name, delta)
	})
	if reply == nil { // nothing was sent
		return 0, err
	}
	return reply.Val(), err
}

// SetGauge sets a gauge to a finite value. It is safe to retry. Errors: ErrInvalidKey,
// ErrInvalidValue, ErrOutcomeUnknown.
func (c *Counters) SetGauge(ctx context.Context, name string, value float64) error {
	if err := checkFinite(opSetGauge, value); err != nil {
		return err
	}
	return c.update(ctx, opSetGauge, c.space.Gauges(), name, func(p redis.Pipeliner) {
		p.HSet(ctx, c.space.Gauges(), name, strconv.FormatFloat(value, 'g', -1, 64))
	})
}

// AddGauge adds delta, which must be finite, to a gauge and returns its new value. It returns the same
// errors as SetGauge.
func (c *Counters) AddGauge(ctx context.Context, name string, delta float64) (float64, error) {
	if err := checkFinite(opAddGauge, delta); err != nil {
		return 0, err
	}
	var reply *redis.FloatCmd
	err := c.update(ctx, opAddGauge, c.space.Gauges(), name, func(p redis.Pipeliner) {
		reply = p.HIncrByFloat(ctx, c.space.Gauges(), name, delta)
	})
	if reply == nil { // nothing was sent
		return 0, err
	}
	return reply.Val(), err
}

// Delete removes the counters and gauges with these names; it ignores names that do not
// exist. With ErrInvalidKey it removes nothing.
func (c *Counters) Delete(ctx context.Context, names ...string) error {
	if len(names) == 0 {
		return nil
	}
	if err := checkNames(opDeleteCounters, names...); err != nil {
		return err
	}
	return c.pipeline(ctx, opDeleteCounters, func(p redis.Pipeliner) {
		p.HDel(ctx, c.space.Counters(), names...)
		p.HDel(ctx, c.space.Gauges(), names...)
	})
}

// update applies one update in a transaction, because go-redis retries single commands and
// pipelines after a lost reply, but not transactions.
func (c *Counters) update(ctx context.Context, op operation, key, name string, queue func(redis.Pipeliner)) error {
	if err := checkNames(op, name); err != nil {
		return err
	}
	return c.retryInOutage(ctx, op, func(ctx context.Context) error {
		if ctx.Err() != nil { // nothing was sent
			return op.wrap(ctx, ctx.Err())
		}
		err := batch.Send(ctx, c.client.TxPipelined, func(p redis.Pipeliner) {
			queue(p)
			batch.Lengthen(ctx, p, key, CountersTTL)
		})
		failure := op.wrap(ctx, err)
		if rediserr.MayHaveRun(err) {
			return fmt.Errorf("%w; %w", failure, ErrOutcomeUnknown)
		}
		return failure
	})
}

// validNumberName matches names that need no escaping in a metric.
var validNumberName = regexp.MustCompile(`^[a-z0-9_]{1,` + strconv.Itoa(MaxCounterNameBytes) + `}$`)

// checkNames returns an error for an invalid name.
func checkNames(op operation, names ...string) error {
	for _, name := range names {
		if !validNumberName.MatchString(name) {
			return op.fail(fmt.Errorf("%w: the name must be 1 to %d characters from a-z, 0-9 and '_'", ErrInvalidKey, MaxCounterNameBytes))
		}
	}
	return nil
}

func checkFinite(op operation, v float64) error {
	if !isFinite(v) {
		return op.fail(fmt.Errorf("%w: %v is not finite", ErrInvalidValue, v))
	}
	return nil
}

var (
	opIncr           = operation{"redisstate: increment counter", countersFamily}
	opSetGauge       = operation{"redisstate: set gauge", countersFamily}
	opAddGauge       = operation{"redisstate: add to gauge", countersFamily}
	opDeleteCounters = operation{"redisstate: delete counters", countersFamily}
	opSnapshot       = operation{"redisstate: snapshot of counters", countersFamily}
)

// CountersSnapshot holds the values of all counters and gauges by name. The counters are read
// atomically, and so are the gauges, possibly a moment later.
type CountersSnapshot struct {
	Counters map[string]int64
	Gauges   map[string]float64
}

// Snapshot reads all values in one round trip. It skips malformed names, which other
// programs wrote. If a value is not a number, the error wraps ErrCorrupt and the snapshot
// holds the others.
func (c *Counters) Snapshot(ctx context.Context) (now CountersSnapshot, err error) {
	var counters, gauges *redis.MapStringStringCmd
	left := make(map[string]*redis.DurationCmd)
	err = c.pipeline(ctx, opSnapshot, func(p redis.Pipeliner) {
		counters = p.HGetAll(ctx, c.space.Counters())
		gauges = p.HGetAll(ctx, c.space.Gauges())
		for _, key := range []string{c.space.Counters(), c.space.Gauges()} {
			left[key] = p.PTTL(ctx, key)
		}
	})
	if err != nil {
		return now, err
	}
	if err := errors.Join(counters.Err(), gauges.Err()); err != nil { // one of the keys is not a hash
		return now, opSnapshot.wrap(ctx, err)
	}
	for key, ttl := range left {
		if isDue := ttl.Val() > 0 && ttl.Val() < CountersTTL-24*time.Hour; isDue {
			_ = c.client.Do(ctx, "pexpire", key, CountersTTL.Milliseconds(), "gt").Err() // a user that may only read still gets the numbers
		}
	}

	var countersOK, gaugesOK bool
	now.Counters, countersOK = parseNumbers(counters.Val(), parseCounter)
	now.Gauges, gaugesOK = parseNumbers(gauges.Val(), parseGauge)
	if !countersOK || !gaugesOK {
		return now, opSnapshot.fail(fmt.Errorf("%w: some values are not numbers; another program writes in this namespace", ErrCorrupt))
	}
	return now, nil
}

// parseNumbers parses the values with valid names, and reports whether all of these are numbers.
func parseNumbers[N int64 | float64](raw map[string]string, parse func(string) (N, bool)) (parsed map[string]N, allOK bool) {
	parsed = make(map[string]N, len(raw))
	allOK = true
	for name, text := range raw {
		if !validNumberName.MatchString(name) {
			continue
		}
		if n, ok := parse(text); ok {
			parsed[name] = n
		} else {
			allOK = false
		}
	}
	return parsed, allOK
}

func parseCounter(text string) (int64, bool) {
	n, err := strconv.ParseInt(text, 10, 64)
	return n, err == nil
}

func parseGauge(text string) (float64, bool) {
	v, err := strconv.ParseFloat(text, 64)
	return v, err == nil && isFinite(v)
}

func isFinite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }
