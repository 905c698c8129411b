package accounts

import (
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// receive simulates one request for each status, ten a second. It grants the request, and applies a response with that
// status to s.
func receive(s *state, statuses []int) {
	for _, code := range statuses {
		s.advance(100 * time.Millisecond)
		s.Taken[requests]++
		isRejection := code == 429 || code == statusOverloaded
		correction{status: code, isRejection: isRejection, grant: &grant{after: *s}, maxWait: time.Minute}.apply(s)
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
	receive(&s, slices.Repeat([]int{429}, pace.RejectionsToPause))
	receive(&s, slices.Repeat([]int{429, 429, statusOverloaded}, 5))
	round := s.Pace.Round
	if got := s.Taken[requests] - round.After - round.Rejected - round.Failed; got > 0 {
		t.Errorf("%v requests count as accepted; want none", got)
	}
}

func TestOne_rejection_renews_a_pause_only_if_the_account_was_healthy(t *testing.T) {
	t.Parallel()
	for successes, want := range map[int]int{2: 2, 30: 4} {
		s := newState(key{})
		receive(&s, slices.Repeat([]int{200}, successes))
		if receive(&s, slices.Repeat([]int{429}, pace.RejectionsToPause+3)); s.Pace.Pauses != want {
			t.Errorf("got %d pauses after %d successes; want %d", s.Pace.Pauses, successes, want)
		}
	}
}

// receiveReportedLimit waits for the end of the account's pause, and grants a request. Then it applies a response with
// this status, which reports the remaining count of a per-second limit.
func receiveReportedLimit(s *state, status, remaining int) {
	s.advance(durationOf(s.Pause))
	s.Taken[requests]++
	h := http.Header{}
	withReset(wholeSeconds)(h, 20, remaining, 1, false)
	a := readAnswer(&http.Response{StatusCode: status, Header: h})
	correction{answer: a, grant: &grant{after: s.clone(), at: a.arrived}, cost: cost{requests: 1}, maxWait: time.Minute}.apply(s)
}

func TestRepeated_429s_but_not_503s_set_a_rate_although_headers_report_remaining_quota(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]bool{429: true, 503: false} {
		s := newState(key{})
		for range 2 * pace.RejectionsToPause {
			receiveReportedLimit(&s, status, 15)
		}
		if hasRate := s.Pace.Rate > 0; hasRate != want {
			t.Errorf("status %d: got the rate %v; want one: %v", status, s.Pace.Rate, want)
		}
	}
}

func TestPause_for_an_empty_limit_ends_with_its_reset(t *testing.T) {
	t.Parallel()
	s := newState(key{})
	for range 10 {
		receiveReportedLimit(&s, 429, 0)
	}
	if s.Pause != 1 {
		t.Errorf("got a pause of %v s; want 1", s.Pause)
	}
}

func TestEmpty_limit_staggers_requests_only_from_its_second_pause(t *testing.T) {
	t.Parallel()
	s := newState(key{})
	receive(&s, []int{200})
	for _, want := range []float64{0, pace.StartIntervalSeconds} {
		if receiveReportedLimit(&s, 429, 0); s.IntervalSeconds != want {
			t.Errorf("got a gap of %v s after pause %d; want %v", s.IntervalSeconds, s.Pace.Pauses, want)
		}
	}
}

func TestRetryAfter_of_a_gateway_that_limits_parallel_requests_delays_only_its_request(t *testing.T) {
	parallel := status(200, spelledOut("x-ratelimit-api_key-{limit,remaining}-max_parallel_requests: 3, 0")...)
	for name, c := range map[string]struct {
		success, rejection reply
		pauses             bool
	}{
		"a success has reported the limit": {success: parallel, rejection: status(429, "Retry-After: 60")},
		"the rejection names the limit":    {success: status(200), rejection: status(429, "Retry-After: 60", "rate_limit_type: max_parallel_requests")},
		"the rejection names another":      {success: parallel, rejection: status(429, "Retry-After: 60", "rate_limit_type: budget"), pauses: true},
		"another limit is used up":         {success: parallel, rejection: exhausted(429, 60), pauses: true},
		"another API":                      {success: status(200), rejection: status(429, "Retry-After: 60"), pauses: true},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				const rejections = 12
				s.script(append([]reply{c.success}, slices.Repeat([]reply{c.rejection}, rejections)...)...)
				s.transport.Base = distant(s.transport.Base)
				s.call(s.a, "first", 10)
				s.settle()
				var all sync.WaitGroup
				for range rejections {
					all.Go(func() { s.call(s.a, "rejected", 10) })
				}
				pass(time.Second)
				s.call(s.b, "other", 10)
				if at := s.sentAt("other"); (at > 2*time.Second) != c.pauses {
					t.Errorf("another request was sent after %v; want a pause: %v", at, c.pauses)
				}
				all.Wait()
			})
		})
	}
}

func TestRetryAfter_of_a_gateways_fixed_window_does_not_outlast_the_window(t *testing.T) {
	for _, cause := range []string{"requests", "tokens"} {
		t.Run(cause, func(t *testing.T) {
			inScene(t, func(s *scene) {
				const windowEnds = 15 * time.Second
				s.respond = func(n int) *http.Response {
					if n > 0 && time.Since(s.start) < windowEnds {
						return status(429, "Retry-After: 60", "rate_limit_type: "+cause).response()
					}
					return status(200).response()
				}
				s.transport.Base = distant(s.transport.Base)
				s.call(s.a, "first", 10)
				var all sync.WaitGroup
				for range 12 {
					all.Go(func() { s.call(s.a, "rejected", 10) })
				}
				all.Wait()
				// A pause and a request's own backoff can each take about pace.MaxPause.
				if took := time.Since(s.start); took > windowEnds+3*pace.MaxPause {
					t.Errorf("the calls took %v; want them to end soon after the window, at %v", took, windowEnds)
				}
			})
		})
	}
}

func TestRetryAfter_pauses_the_account_only_if_it_is_within_MaxWait(t *testing.T) {
	t.Parallel()
	const maxWait = 5 * time.Minute
	synctest.Test(t, func(t *testing.T) {
		for retryAfter, want := range map[time.Duration]bool{maxWait: true, maxWait + time.Second: false, 24 * time.Hour: false} {
			var s state
			correction{retryAfter: retryAfter, arrived: time.Now(), maxWait: maxWait}.pause(&s, verdict{}, true)
			if isLong := s.Pause > 15; isLong != want {
				t.Errorf("Retry-After %v: got a pause of %v s; want a long one: %t", retryAfter, s.Pause, want)
			}
		}
	})
}
