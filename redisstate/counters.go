package redisstate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Limits of counters and gauges.
const (
	// CountersTTL is how long the counters of a namespace live after the last write to any of
	// them. The same holds for gauges.
	CountersTTL = 30 * 24 * time.Hour
	// MaxCounters is how many counters, and how many gauges, a Collector exports. Their names
	// become values of a metric's label.
	MaxCounters = 256
	// MaxCounterNameBytes is the greatest length of a name.
	MaxCounterNameBytes = 64
)

var (
	// ErrOutcomeUnknown means that the connection broke between a change and the answer of
	// Redis, which made the change once or not at all. If you repeat the call, the change may
	// count twice.
	ErrOutcomeUnknown = errors.New("whether it was counted is unknown")
	// ErrTooManyNames was returned by earlier releases for names beyond MaxCounters.
	ErrTooManyNames = errors.New("too many names")
)

// Counters are numbers that all processes of a namespace share: counters, which only rise,
// and gauges. Redis keeps each kind in one hash. NewCounters makes them. They are safe for
// concurrent use and run nothing in the background.
//
// Redis makes each change at most once. Unlike other commands, the client does not repeat a
// change if its answer was lost; the error then wraps both ErrOutcomeUnknown and
// ErrUnavailable.
//
// Names are 1 to MaxCounterNameBytes of a-z, 0-9 and '_'. Use a fixed set of them, never ids.
//
// Do not use Counters for accounting: an expiry, a flush or a fail-over loses them.
//
// Every method may return errors wrapping ErrUnavailable, ErrDenied, ErrClosed or
// ErrWrongType, and the context's error when it ends.
type Counters struct {
	*backend
}

// NewCounters makes counters on a client, which it never closes. It uses only Options.Namespace
// and the options of telemetry. No I/O. Errors wrap ErrInvalidOptions.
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
		return 0, opIncr.fail(fmt.Errorf("%w: %d is negative; a counter only rises, use a gauge", ErrInvalidValue, delta))
	}
	reply := new(redis.IntCmd)
	err := c.change(ctx, opIncr, c.space.Counters(), name, func(p redis.Pipeliner) {
		reply = p.HIncrBy(ctx, c.space.Counters(), name, delta)
	})
	return reply.Val(), err
}

// SetGauge sets a gauge to a finite value. Repeating it is safe. Errors: ErrInvalidKey,
// ErrInvalidValue, ErrOutcomeUnknown.
func (c *Counters) SetGauge(ctx context.Context, name string, value float64) error {
	if err := finite(opSetGauge, value); err != nil {
		return err
	}
	return c.change(ctx, opSetGauge, c.space.Gauges(), name, func(p redis.Pipeliner) {
		p.HSet(ctx, c.space.Gauges(), name, strconv.FormatFloat(value, 'g', -1, 64))
	})
}

// AddGauge adds delta, which must be finite, to a gauge and returns its new value. Errors:
// those of SetGauge.
func (c *Counters) AddGauge(ctx context.Context, name string, delta float64) (float64, error) {
	if err := finite(opAddGauge, delta); err != nil {
		return 0, err
	}
	reply := new(redis.FloatCmd)
	err := c.change(ctx, opAddGauge, c.space.Gauges(), name, func(p redis.Pipeliner) {
		reply = p.HIncrByFloat(ctx, c.space.Gauges(), name, delta)
	})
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

// change makes one change, in a transaction: if an answer is lost, go-redis repeats single
// commands and pipelines, but no transactions.
func (c *Counters) change(ctx context.Context, op operation, key, name string, add func(redis.Pipeliner)) error {
	if err := checkNames(op, name); err != nil {
		return err
	}
	return c.patiently(ctx, op, func() error {
		if ctx.Err() != nil { // nothing was sent
			return op.wrap(ctx, "", ctx.Err())
		}
		err := batch.Send(ctx, c.client.TxPipelined, func(p redis.Pipeliner) {
			add(p)
			batch.Lengthen(ctx, p, key, CountersTTL)
		})
		failure := op.wrap(ctx, "", err)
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
			return op.fail(fmt.Errorf("%w: the name is not 1 to %d of a-z, 0-9 and '_'", ErrInvalidKey, MaxCounterNameBytes))
		}
	}
	return nil
}

func finite(op operation, v float64) error {
	if math.IsNaN(v) || math.IsInf(v, 0) {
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

// CountersSnapshot holds the values of all counters and gauges by name. All counters are of one
// moment, and all gauges of one, which may be slightly later.
type CountersSnapshot struct {
	Counters map[string]int64
	Gauges   map[string]float64
}

// Snapshot reads all values in one round trip. It skips malformed names, which other
// programs wrote. If a value is not a number, the error wraps ErrCorrupt and the snapshot
// holds the others.
func (c *Counters) Snapshot(ctx context.Context) (now CountersSnapshot, err error) {
	var counters, gauges *redis.MapStringStringCmd
	err = c.pipeline(ctx, opSnapshot, func(p redis.Pipeliner) {
		counters = p.HGetAll(ctx, c.space.Counters())
		gauges = p.HGetAll(ctx, c.space.Gauges())
	})
	if err == nil {
		err = opSnapshot.wrap(ctx, "", errors.Join(counters.Err(), gauges.Err()))
	}
	if err != nil {
		return now, err
	}
	var badCounters, badGauges error
	now.Counters, badCounters = parseNumbers(counters.Val(), func(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) })
	now.Gauges, badGauges = parseNumbers(gauges.Val(), func(text string) (float64, error) {
		v, err := strconv.ParseFloat(text, 64)
		return v, errors.Join(err, finite(opSnapshot, v))
	})
	if badCounters != nil || badGauges != nil {
		err = opSnapshot.fail(fmt.Errorf("%w: some values are not numbers; another program writes in this namespace", ErrCorrupt))
	}
	return now, err
}

// parseNumbers parses the values with valid names. The error is that of a value, which it contains.
func parseNumbers[N int64 | float64](raw map[string]string, parse func(string) (N, error)) (parsed map[string]N, bad error) {
	parsed = make(map[string]N, len(raw))
	for name, text := range raw {
		if !validNumberName.MatchString(name) {
			continue
		}
		n, err := parse(text)
		if err != nil {
			bad = err
			continue
		}
		parsed[name] = n
	}
	return parsed, bad
}

// Collector exports the counters and gauges, read from Redis at each scrape:
//
//	redis_shared_total{namespace,name}
//	redis_shared_value{namespace,name}
//	redis_shared_snapshot_timestamp_seconds{namespace}
//
// The timestamp is the Unix time at which they were read. A scrape waits for Redis for at most a
// second, and exports nothing if that does not answer. It exports up to MaxCounters names of each
// kind, the first ones in alphabetical order.
//
// All processes share the numbers. So register the collector in one process, or query the
// maximum over instances, not the sum. Prometheus treats a counter that fell, after an expiry,
// a flush or a fail-over, as a reset.
func (c *Counters) Collector() prometheus.Collector {
	return countersCollector{telemetry.NewShared(c.space.Namespace()), c}
}

type countersCollector struct {
	telemetry.Shared
	counters *Counters
}

// Collect implements prometheus.Collector.
func (c countersCollector) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	now, err := c.counters.Snapshot(ctx)
	if err != nil && !errors.Is(err, ErrCorrupt) { // then it has the numbers that could be parsed
		return
	}
	for _, name := range firstNames(now.Counters) {
		to <- prometheus.MustNewConstMetric(c.Counter, prometheus.CounterValue, float64(now.Counters[name]), name)
	}
	for _, name := range firstNames(now.Gauges) {
		to <- prometheus.MustNewConstMetric(c.Gauge, prometheus.GaugeValue, now.Gauges[name], name)
	}
	to <- prometheus.MustNewConstMetric(c.Timestamp, prometheus.GaugeValue, float64(time.Now().Unix()))
}

func firstNames[N any](of map[string]N) []string {
	names := slices.Sorted(maps.Keys(of))
	return names[:min(len(names), MaxCounters)]
}
