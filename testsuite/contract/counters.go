package contract

import (
	"maps"
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/redisstate"
)

// CountersBackend is an empty store of counters for one test.
type CountersBackend struct {
	// Open returns another Counters on the same numbers, as another process would have, and closes
	// it at the end of the test.
	Open func(tb testing.TB) *redisstate.Counters
	// Pass ages the stored values by d.
	Pass func(tb testing.TB, d time.Duration)
	// Flush deletes all stored values.
	Flush func(tb testing.TB)
}

var counterCases = []testCase[CountersBackend]{
	{"shares counters and gauges, which may have the same names", sharesCounters},
	{"starts from zero after a month without a write", countersExpire},
}

// Counters tests that the counters of a backend keep the promises of [redisstate.Counters]. It calls
// open once for each test; the tests run in parallel. It logs how many cases passed and returns the
// count; see [Tally].
//
// It does not test lost replies.
func Counters(t *testing.T, open func(tb testing.TB) CountersBackend) *Tally {
	t.Helper()
	return run(t, "Counters", counterCases, open)
}

// CountersOnRedis returns a backend that runs [redisstate.Counters] on Redis. connect returns a
// client for another process, which may be the same client again, and closes it after the test. The
// servers may have other data.
func CountersOnRedis(tb testing.TB, connect func(tb testing.TB) redis.UniversalClient) CountersBackend {
	tb.Helper()
	keys := newRedisKeys(tb, connect(tb))
	return CountersBackend{
		Open: func(tb testing.TB) *redisstate.Counters {
			tb.Helper()
			counters, err := redisstate.NewCounters(connect(tb), redisstate.Options{Namespace: keys.namespace})
			must(tb, err)
			closeAtEnd(tb, counters)
			return counters
		},
		Pass:  keys.pass,
		Flush: keys.flush,
	}
}

// The values of counters and of gauges, by name.
type (
	counterValues = map[string]int64
	gaugeValues   = map[string]float64
)

// wantSnapshot fails the test unless these are all counters and gauges.
func wantSnapshot(tb testing.TB, c *redisstate.Counters, counters counterValues, gauges gaugeValues) {
	tb.Helper()
	got, err := c.Snapshot(tb.Context())
	must(tb, err)
	if !maps.Equal(got.Counters, counters) || !maps.Equal(got.Gauges, gauges) {
		tb.Fatalf("got the counters %v and the gauges %v; want %v and %v", got.Counters, got.Gauges, counters, gauges)
	}
}

func sharesCounters(tb testing.TB, b CountersBackend) {
	ctx := tb.Context()
	one, other := b.Open(tb), b.Open(tb)
	var sum int64
	for _, step := range []struct {
		by    *redisstate.Counters
		delta int64
	}{{one, 0}, {other, 1}, {one, 41}, {other, math.MaxInt64 - 42}} {
		sum += step.delta
		got, err := step.by.Incr(ctx, "a", step.delta)
		must(tb, err)
		wantEqual(tb, "counter", got, sum)
		wantSnapshot(tb, other, counterValues{"a": sum}, gaugeValues{})
	}

	for _, value := range []float64{1e15, -1e-7, 2} {
		must(tb, one.SetGauge(ctx, "a", value))
		got, err := other.AddGauge(ctx, "a", 0.5)
		must(tb, err)
		wantEqual(tb, "gauge", got, value+0.5)
	}
	wantSnapshot(tb, one, counterValues{"a": sum}, gaugeValues{"a": 2.5})

	must(tb, one.SetGauge(ctx, "b", 1))
	must(tb, one.Delete(ctx, "a", "none"))
	wantSnapshot(tb, other, counterValues{}, gaugeValues{"b": 1})
}

// All counters expire together, and so do all gauges.
func countersExpire(tb testing.TB, b CountersBackend) {
	ctx := tb.Context()
	c := b.Open(tb)
	increment := func(name string) {
		tb.Helper()
		_, err := c.Incr(ctx, name, 1)
		must(tb, err)
	}
	increment("a")
	must(tb, c.SetGauge(ctx, "a", 1))
	for range 3 {
		b.Pass(tb, redisstate.CountersTTL*3/4)
		increment("b")
	}
	wantSnapshot(tb, c, counterValues{"a": 1, "b": 3}, gaugeValues{})

	b.Pass(tb, redisstate.CountersTTL+time.Minute)
	wantSnapshot(tb, c, counterValues{}, gaugeValues{})
	increment("a")
	wantSnapshot(tb, c, counterValues{"a": 1}, gaugeValues{})
}
