package accounts

import (
	"testing"
	"time"
)

func TestLine_drains_by_its_estimates_or_else_by_its_longest_wait(t *testing.T) {
	t.Parallel()
	for u, want := range map[unit]time.Duration{input: 14 * time.Second, output: 40 * time.Second} {
		s := state{Lines: map[string]head{"worker": {Age: 40, Cost: cost{requests: 1, input: 100}, Length: 8}}}
		s.setBucket("scarce", bucket{Unit: u, Size: 6000, Rate: 100, Valid: 300})
		if got := statusOf("id", &s, noon); got.DrainsAt.Sub(noon) != want || got.Cause != "scarce" || got.Waiters != 8 {
			t.Errorf("unit %d: got %+v; want 8 waiters that are sent within %v", u, got, want)
		}
	}
}
