package pace

import (
	"math"
	"testing"
)

// slowedDown returns a throttle after two rounds. In the first, 16 of 40 requests were accepted within a second. The
// second is the test round that follows, with the given number of rejections.
func slowedDown(rejectedInTest float64) *throttle {
	th := &throttle{Rate: 40, Round: round{Rejected: 24}}
	th.Advance(Request{40, 1}, Request{40, 1})
	th.Round.Rejected = rejectedInTest
	th.Advance(Request{56, 2}, Request{56, 2})
	return th
}

func TestSlowdown_lasts_only_if_it_ends_the_rejections(t *testing.T) {
	t.Parallel()
	if got := slowedDown(9).allowedRate(); got < 40 {
		t.Errorf("got the rate %v despite as many rejections; want at least the earlier 40", got)
	}
	if got := slowedDown(0).allowedRate(); got < 16 || got > 20 {
		t.Errorf("got the rate %v; want a little more than the accepted 16", got)
	}
}

func TestRate_expires_in_a_quiet_time_but_not_in_its_own_intervals(t *testing.T) {
	t.Parallel()
	for requests, want := range map[float64]float64{1: 0, 6: minRate * (1 + increaseShare)} {
		th, last := throttle{Rate: minRate}, Request{requests, 60}
		if th.Advance(last, last); math.Abs(th.Rate-want) > 1e-9 {
			t.Errorf("got the rate %v after %v requests in a minute; want %v", th.Rate, requests, want)
		}
	}
}

func TestRate_recovers_after_a_provider_outage_that_began_with_requests_in_flight(t *testing.T) {
	t.Parallel()
	th := throttle{Rate: 40, Round: round{Rejected: 1}}
	th.Advance(Request{11, 0.1}, Request{11, 0.1})
	th.Round.Rejected, th.RejectedAt = 30, 10
	if th.Advance(Request{30, 10}, Request{30, 10}); th.allowedRate() >= 40 {
		t.Fatal("the outage has not lowered the rate")
	}
	if th.Advance(Request{32, 12}, Request{32, 12}); th.allowedRate() != 40 {
		t.Errorf("got the rate %v after two accepted requests; want the earlier 40", th.allowedRate())
	}
}

func TestThrottle_counts_later_successes_after_more_rejections_than_granted_requests(t *testing.T) {
	t.Parallel()
	th := throttle{Rate: 40, Round: round{Rejected: 50}}
	th.Advance(Request{5, 2}, Request{5, 2})
	if got := th.Round.upTo(Request{8, 3}).accepted; got != 3 {
		t.Errorf("%v of three further requests count as accepted; want all", got)
	}
}

func TestLow_rate_rises_before_its_round_is_full(t *testing.T) {
	t.Parallel()
	for _, isTesting := range []bool{false, true} {
		th, last := throttle{Rate: 0.3, IsTesting: isTesting}, Request{3, 10}
		if th.Advance(last, last); th.Rate <= 0.3 {
			t.Errorf("in a test: %v; got the rate %v after 10 s without a rejection; want more", isTesting, th.Rate)
		}
	}
}

func TestRate_rises_after_a_long_period_with_rejections_near_the_tolerance(t *testing.T) {
	t.Parallel()
	for _, last := range []Request{{35, 35}, {80, 2}} {
		rate := last.Number / last.At
		th := throttle{Rate: rate, Round: round{Rejected: last.Number/5 + 1}}
		if th.Advance(last, last); th.Rate <= rate {
			t.Errorf("got the rate %v after %+v; want more", th.Rate, last)
		}
	}
}

func TestExample_of_the_package_comment(t *testing.T) {
	t.Parallel()
	type step struct{ sent, rejected, nextRate float64 }
	for name, rounds := range map[string][]step{
		"a limit":         {{40, 24, 14.5}, {15, 0, 19.2}, {19, 3, 21.1}, {21, 4, 25.3}, {25, 9, 14.5}},
		"sporadic errors": {{40, 24, 14.5}, {15, 9, 64.2}},
	} {
		th := throttle{Rate: 40}
		for i, r := range rounds {
			last := Request{Number: th.Round.After + r.sent, At: th.Round.Began + 1}
			th.Round.Rejected = r.rejected
			th.Advance(last, last)
			if math.Abs(th.Rate-r.nextRate) > 0.05 {
				t.Errorf("%s: got the rate %v after round %d; want %v", name, th.Rate, i+1, r.nextRate)
			}
		}
	}
}
