package harness

import (
	"math"
	"slices"
	"time"
)

// Latency compares the medians of both sides in each round.
func Latency(rounds []Round) Outcome { return compare(rounds, Microseconds, quantile(0.5)) }

// LatencyP99 compares the 99th percentiles.
func LatencyP99(rounds []Round) Outcome { return compare(rounds, Microseconds, quantile(0.99)) }

// LatencyMean compares the means. Unlike a median, a mean reflects rare long waits.
func LatencyMean(rounds []Round) Outcome { return compare(rounds, Microseconds, mean) }

// Throughput compares the operations per second of one caller.
func Throughput(rounds []Round) Outcome {
	return compare(rounds, PerSecond, func(samples []time.Duration) float64 { return 1e6 / mean(samples) })
}

// compare reduces each side's samples in each round to one number with measure, and returns the ratio of the sides.
// unit is the unit of the numbers that measure returns.
func compare(rounds []Round, unit string, measure func([]time.Duration) float64) Outcome {
	var pairs []Pair
	for _, r := range rounds {
		pairs = append(pairs, Pair{measure(r.Ours), measure(r.Theirs)})
	}
	return Ratio(unit, pairs)
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

func mean(samples []time.Duration) float64 {
	var sum time.Duration
	for _, d := range samples {
		sum += d
	}
	return micros(sum) / float64(len(samples))
}

// quantile returns a function that computes the q-quantile of samples in microseconds, by the nearest-rank method.
func quantile(q float64) func([]time.Duration) float64 {
	return func(samples []time.Duration) float64 {
		sorted := slices.Sorted(slices.Values(samples))
		return micros(sorted[int(math.Ceil(q*float64(len(sorted))))-1])
	}
}

// Pair has one number of each side, from one round.
type Pair struct{ Ours, Theirs float64 }

// Ratio is the outcome "ours / theirs".
func Ratio(unit string, pairs []Pair) Outcome {
	return summarize(unit, pairs, func(p Pair) float64 { return p.Ours / p.Theirs })
}

// OursOnly returns an outcome whose value is our side's number instead of a ratio. The other side's number is only
// displayed.
func OursOnly(unit string, pairs []Pair) Outcome {
	return summarize(unit, pairs, func(p Pair) float64 { return p.Ours })
}

// Shortfall is the outcome "theirs - ours".
func Shortfall(unit string, pairs []Pair) Outcome {
	return summarize(unit, pairs, func(p Pair) float64 { return p.Theirs - p.Ours })
}

func summarize(unit string, pairs []Pair, value func(Pair) float64) Outcome {
	var values, ours, theirs []float64
	for _, p := range pairs {
		values = append(values, value(p))
		ours = append(ours, p.Ours)
		theirs = append(theirs, p.Theirs)
	}
	o := Outcome{Value: median(values), Ours: median(ours), Theirs: median(theirs), Unit: unit}
	if o.Value != 0 {
		o.Spread = (slices.Max(values) - slices.Min(values)) / o.Value
	}
	return o
}

// median is the middle value, or the mean of the two middle ones.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}
