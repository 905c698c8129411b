package accounts

import (
	"fmt"
	"testing"
)

// In each scenario of this test, version 0.7.0 completed under half as many calls as a plain client.
func TestGenerated_scenarios_of_fixed_seeds(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{45, 89, 255, 256, 316} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			generate(seed).check(t, 0.8)
		})
	}
}

// check fails the test unless the transport completes at least the given share of a plain client's calls. It adds up
// several runs, since backoffs have jitter.
func (s scenario) check(t *testing.T, share float64) {
	var got, control score
	runs := 3
	if s.trouble.outage.to > 0 && s.trouble.redisDelay > 0 {
		// With both an outage and a slow Redis, chance decides which of Redis' replies come too late. So more runs are
		// needed.
		runs = 16
	}
	for range runs {
		one, other := s.compare(t)
		got, control = got.plus(one), control.plus(other)
	}
	t.Logf("%.0f %% of the control's calls", 100*got.completed/control.completed)
	if control.completed == 0 || got.completed < share*control.completed || got.cutOff > got.completed/10 {
		t.Errorf("got %+v; want %v of the calls in %+v, and few cut off, in %v", got, share, control, s)
	}
}

func (s score) plus(o score) score {
	return score{s.completed + o.completed, s.sent + o.sent, s.overLimit + o.overLimit, s.cutOff + o.cutOff}
}

func TestTraffic_that_comes_and_goes_does_about_as_well_as_with_plain_retries(t *testing.T) {
	t.Parallel()
	backlog := func(callers int, latency, timeout float64, busy period) traffic {
		return traffic{
			arrivals: inBatches, callers: callers, processes: 2, latency: latency, interval: latency, timeout: timeout,
			longestRetry: 8, batches: []period{busy},
		}
	}
	down := func(statuses ...int) trouble { return trouble{outage: period{0, 30}, outageStatuses: statuses} }
	twoASecond := quota{kind: bucketQuota, size: 10, length: 5, status: 429, hasHeaders: true}
	for name, s := range map[string]scenario{
		"a batch after a quiet time": {traffic: backlog(12, 0.1, 0, period{40, 55}), quota: quota{kind: bucketQuota, size: 5, length: 1, status: 429}},
		"an outage with some 502s":   {traffic: backlog(8, 2, 0, period{0, 100}), trouble: down(503, 503, 503, 503, 502)},
		"one with network errors":    {traffic: backlog(8, 2, 0, period{0, 100}), trouble: down(503, 503, 503, networkError)},
		"one with a slow Redis": {
			traffic: backlog(8, 2, 0, period{0, 100}),
			trouble: trouble{outage: period{0, 30}, outageStatuses: []int{503}, slowRedis: period{0, 30}, redisDelay: 0.3},
		},
		"a backlog with a timeout": {traffic: backlog(40, 3, 10, period{0, 90}), quota: twoASecond},
		"an incident with 529s":    {traffic: backlog(20, 10, 0, period{0, 180}), trouble: trouble{sporadic: 0.8, sporadicStatuses: []int{529}}},
		"a distant Redis":          {traffic: backlog(100, 2, 0, period{0, 15}), trouble: trouble{slowRedis: period{0, 15}, redisDelay: 0.15}},
		"calls that outlast their window": {
			traffic: backlog(7, 2, 0, period{0, 40}), quota: quota{kind: windowQuota, size: 5, length: 1, status: 429, hasHeaders: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s.check(t, 0.7)
		})
	}
}
