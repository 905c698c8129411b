package accounts

import (
	"math"
	"slices"
	"testing"
	"time"
)

// receive grants a request for each status, ten a second, and applies its response.
func receive(s *state, statuses []int) {
	for _, code := range statuses {
		s.advance(100 * time.Millisecond)
		s.Taken[requests]++
		isRejection := code == 429 || code == statusOverloaded
		correction{answer: answer{status: code, isRejection: isRejection}, grant: &grant{after: *s}, maxWait: time.Minute}.apply(s)
	}
}

func TestServerErrors_count_as_neither_accepted_nor_rejected(t *testing.T) {
	t.Parallel()
	for _, failure := range []int{502, networkError} {
		limited, broken := newState(key{}), newState(key{})
		mostlyRejected := append(slices.Repeat([]int{429, failure}, 9), failure, 200)
		if receive(&limited, slices.Repeat(mostlyRejected, 3)); limited.Pace.Rate == 0 {
			t.Errorf("status %d: nine rejections for each success have set no rate", failure)
		}
		if receive(&broken, slices.Repeat([]int{failure, failure, failure, 200}, 50)); broken.Pace.Rate != 0 {
			t.Errorf("status %d: got the rate %v without a rejection", failure, broken.Pace.Rate)
		}
	}
}

func TestOverload_in_an_outage_does_not_count_as_accepted(t *testing.T) {
	t.Parallel()
	s := newState(key{})
	receive(&s, slices.Repeat([]int{429}, allRejected))
	receive(&s, slices.Repeat([]int{429, 429, statusOverloaded}, 5))
	if got := s.Pace.Round.upTo(s.latest()).accepted; got != 0 {
		t.Errorf("%v requests count as accepted; want none", got)
	}
}

// slowedDown returns a throttle that has sent 40 requests in a second, of which 16 were accepted, and then a test.
func slowedDown(rejectedInTest float64) *throttle {
	th := &throttle{Rate: 40, Round: round{Rejected: 24}}
	th.advance(sending{40, 1}, sending{40, 1})
	th.Round.Rejected = rejectedInTest
	th.advance(sending{56, 2}, sending{56, 2})
	return th
}

func TestSlowdown_lasts_only_if_it_ends_the_rejections(t *testing.T) {
	t.Parallel()
	if got := slowedDown(9).allowed(); got < 40 {
		t.Errorf("got the rate %v despite as many rejections; want at least the earlier 40", got)
	}
	if got := slowedDown(0).allowed(); got < 16 || got > 20 {
		t.Errorf("got the rate %v; want a little more than the accepted 16", got)
	}
}

func TestRate_expires_in_a_quiet_time_but_not_in_its_own_gaps(t *testing.T) {
	t.Parallel()
	for requests, want := range map[float64]float64{1: 0, 6: slowestRate * (1 + rise)} {
		th, last := throttle{Rate: slowestRate}, sending{requests, 60}
		if th.advance(last, last); math.Abs(th.Rate-want) > 1e-9 {
			t.Errorf("got the rate %v after %v requests in a minute; want %v", th.Rate, requests, want)
		}
	}
}

func TestCeiling_ends_with_an_outage_that_began_with_requests_in_flight(t *testing.T) {
	t.Parallel()
	th := throttle{Rate: 40, Round: round{Rejected: 1}}
	th.advance(sending{11, 0.1}, sending{11, 0.1})
	th.Round.Rejected, th.RejectedAt = 30, 10
	if th.advance(sending{30, 10}, sending{30, 10}); th.allowed() >= 40 {
		t.Fatal("the outage has not lowered the rate")
	}
	if th.advance(sending{32, 12}, sending{32, 12}); th.allowed() != 40 {
		t.Errorf("got the rate %v after two accepted requests; want the earlier 40", th.allowed())
	}
}

func TestRejections_of_requests_that_Redis_has_not_granted_hide_no_successes(t *testing.T) {
	t.Parallel()
	th := throttle{Rate: 40, Round: round{Rejected: 50}}
	th.advance(sending{5, 2}, sending{5, 2})
	if got := th.Round.upTo(sending{8, 3}).accepted; got != 3 {
		t.Errorf("%v of three further requests count as accepted; want all", got)
	}
}

func TestLow_rate_rises_before_its_round_is_full(t *testing.T) {
	t.Parallel()
	for _, isTesting := range []bool{false, true} {
		th, last := throttle{Rate: 0.3, IsTesting: isTesting}, sending{3, 10}
		if th.advance(last, last); th.Rate <= 0.3 {
			t.Errorf("in a test: %v; got the rate %v after 10 s without a rejection; want more", isTesting, th.Rate)
		}
	}
}

func TestRound_close_to_the_tolerance_does_not_last_for_good(t *testing.T) {
	t.Parallel()
	for _, last := range []sending{{35, 35}, {80, 2}} {
		rate := last.number / last.at
		th := throttle{Rate: rate, Round: round{Rejected: last.number/5 + 1}}
		if th.advance(last, last); th.Rate <= rate {
			t.Errorf("got the rate %v after %+v; want more", th.Rate, last)
		}
	}
}
