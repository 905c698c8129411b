package accounts

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
)

// scenario is a generated test case: some traffic, an API with a limit, and faults. Its times are in seconds.
type scenario struct {
	seed    uint64
	traffic traffic
	quota   quota
	trouble trouble
}

// traffic describes the callers of a scenario. Each caller makes one call after another, as a workflow does.
type traffic struct {
	arrivals           string
	callers, processes int
	latency            float64 // latency is the mean duration of a call. Calls take 0.5 to 1.5 times as long.
	interval           float64 // interval is the mean time between two calls of one caller.
	timeout            float64 // timeout is the http.Client's timeout, or 0 for none.
	longestRetry       float64 // longestRetry is the MaximumInterval of the activity's retry policy.
	batches            []period
}

const steady, trickle, inBatches = "steady", "trickle", "batches"

type period struct{ from, to float64 }

func (p period) has(t float64) bool { return t >= p.from && t < p.to }

// quota is the limit that the simulated API enforces.
type quota struct {
	kind                      string
	size                      float64 // size is the number of requests in a full bucket, in a window, or in flight.
	length                    float64 // length is the length of a window, or the time in which a bucket refills.
	status                    int
	hasHeaders, hasRetryAfter bool
	changesAt, factor         float64 // At the time changesAt, size is multiplied by factor.
}

const noQuota, bucketQuota, windowQuota, concurrencyQuota = "none", "bucket", "window", "concurrency"

type trouble struct {
	sporadic         float64 // sporadic is the share of requests that fail at random.
	sporadicStatuses []int
	outage           period
	outageStatuses   []int
	slowRedis        period
	redisDelay       float64 // redisDelay is the longest delay of a reply while Redis is slow.
}

// networkError stands for a network error in a list of HTTP statuses.
const networkError = 0

func (s scenario) String() string {
	return fmt.Sprintf("scenario %d\n\t%+v\n\t%+v\n\t%+v", s.seed, s.traffic, s.quota, s.trouble)
}

// dice draws the random parts of a scenario.
type dice struct{ *rand.Rand }

// between returns a random number from least to most. Each order of magnitude is equally likely.
func (d dice) between(least, most float64) float64 {
	return hundredths(least * math.Pow(most/least, d.Float64()))
}

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func oneOf[T any](d dice, all ...T) T { return all[d.IntN(len(all))] }

func hundredths(n float64) float64 { return math.Round(100*n) / 100 }

// generate returns the scenario that belongs to a seed.
func generate(seed uint64) scenario {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	latency := d.between(0.02, 60)
	// The traffic lasts for at least twelve calls' time, so that a single call cannot decide the result.
	busy := math.Round(max(d.between(40, 240), 12*latency))
	s := scenario{seed: seed, traffic: d.traffic(latency, busy)}
	s.quota = d.quota(s.traffic, busy)
	s.trouble = d.trouble(s.traffic, busy)
	return s
}

func (d dice) traffic(latency, busy float64) traffic {
	const mostCalls = 3000 // This bound keeps the real time of a run short.
	t := traffic{
		arrivals: oneOf(d, steady, trickle, inBatches), callers: int(math.Round(d.between(1, 300))), processes: 1 + d.IntN(5),
		latency: latency, longestRetry: oneOf(d, 10.0, 100), batches: []period{{0, busy}},
	}
	t.interval = hundredths(max(latency, float64(t.callers)*busy/mostCalls))
	if d.oneIn(2) {
		t.timeout = hundredths(1 + latency*d.between(1.5, 20))
	}
	switch t.arrivals {
	case trickle:
		t.interval = max(2*latency, min(hundredths(float64(t.callers)*d.between(0.2, 3)), busy))
	case inBatches:
		t.batches = nil
		count, end := 2+d.IntN(2), 0.0
		for range count {
			start := end + math.Round(d.between(10, 900))
			end = start + math.Round(busy/float64(count))
			t.batches = append(t.batches, period{start, end})
		}
	}
	return t
}

// quota draws a limit that allows between a twentieth and twice as much as the callers need.
func (d dice) quota(t traffic, busy float64) quota {
	const fewestCalls = 20
	q := quota{kind: oneOf(d, noQuota, bucketQuota, windowQuota, concurrencyQuota)}
	rate := max(float64(t.callers)/t.interval*d.between(0.05, 2), fewestCalls/busy)
	switch q.kind {
	case noQuota:
		return q
	case concurrencyQuota:
		q.size = math.Ceil(rate * t.latency)
	default:
		q.length = min(oneOf(d, 1.0, 10, 60), math.Round(busy/4))
		q.size, q.hasHeaders = math.Ceil(rate*q.length), d.oneIn(2)
	}
	q.status = oneOf(d, http.StatusTooManyRequests, http.StatusTooManyRequests, http.StatusServiceUnavailable)
	q.hasRetryAfter = d.oneIn(2)
	q.changesAt, q.factor = d.during(t, 0).from, oneOf(d, 1, 1, 0.3, 3)
	return q
}

func (d dice) trouble(t traffic, busy float64) (tr trouble) {
	statuses := [][]int{{429}, {503}, {529}, {503, 503, 503, 502}, {503, 529, 500, 504, networkError}}
	if d.oneIn(3) {
		tr.sporadic, tr.sporadicStatuses = float64(1+d.IntN(16))/20, oneOf(d, statuses...)
	}
	if d.oneIn(3) {
		tr.outage, tr.outageStatuses = d.during(t, d.between(2, busy/3)), oneOf(d, statuses...)
	}
	if d.oneIn(4) {
		tr.slowRedis, tr.redisDelay = d.during(t, d.between(5, busy)), d.between(0.02, 3)
	}
	return tr
}

// during returns a period of the given length that starts in the first half of a random batch.
func (d dice) during(t traffic, length float64) period {
	b := oneOf(d, t.batches...)
	start := math.Round(b.from + d.Float64()*(b.to-b.from)/2)
	return period{start, start + math.Round(length)}
}

// callsOf returns a period for each call of a caller. The call is due at the period's start, and counts as completed
// only if it succeeds by the period's end, which is the end of its batch.
func (s scenario) callsOf(caller int) (calls []period) {
	t, random := s.traffic, rand.New(rand.NewPCG(s.seed, uint64(1+caller)))
	if first := t.batches[0].from; caller == 0 && first > 0 {
		// One early call makes the account known before the quiet time that precedes the first batch.
		calls = append(calls, period{0, first})
	}
	for _, b := range t.batches {
		start := b.from + random.Float64()
		for due := b.from + random.Float64()*t.interval; due < b.to; due += t.interval {
			switch t.arrivals {
			case steady:
				calls = append(calls, period{due, b.to})
			case trickle:
				calls = append(calls, period{due + random.Float64()*t.interval/2, b.to})
			case inBatches:
				calls = append(calls, period{start, b.to})
			}
		}
	}
	return calls
}
