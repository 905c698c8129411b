package accounts

import (
	"slices"
	"testing"
	"time"
)

// receive grants a request for each status, ten a second, and applies its response.
func receive(s *state, statuses []int) {
	for _, code := range statuses {
		s.advance(100 * time.Millisecond)
		s.Taken[requests]++
		correction{answer: answer{status: code, isRejection: code == 429}, grant: &grant{after: *s}, maxWait: time.Minute}.apply(s)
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

func TestSlowdown_that_has_not_helped_is_taken_back_in_full(t *testing.T) {
	t.Parallel()
	slowed := throttle{Rate: 3, Before: result{Sent: 40, Share: 0.6}}
	if slowed.judge(result{Rate: 3, Sent: 3, Share: 0.6}, 1, 10); slowed.Rate != 40 {
		t.Errorf("got the rate %v; want the earlier 40", slowed.Rate)
	}
}
