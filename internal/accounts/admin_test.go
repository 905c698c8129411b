package accounts

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
)

func TestAccount_status_estimates_when_its_waiting_requests_will_have_been_sent(t *testing.T) {
	t.Parallel()
	for u, want := range map[limitheader.Unit]time.Duration{input: 14 * time.Second, output: 40 * time.Second} {
		s := state{Lines: map[string]head{"worker": {Age: 40 - latePenaltySeconds, Cost: cost{requests: 1, input: 100}, Length: 8}, "another": {Age: 30}}}
		s.setBucket("scarce", bucket{Unit: u, Size: 6000, Rate: 100, TTLSeconds: 300})
		if got := statusOf("id", &s, noon); got.DrainsAt.Sub(noon) != want || got.Cause != "scarce" || got.Waiters != 8 {
			t.Errorf("unit %d: got %+v; want 8 waiters that are sent within %v", u, got, want)
		}
	}
}

func TestRequests_that_wait_for_their_own_retry_count_as_waiters(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(slices.Repeat([]reply{status(429, "Retry-After: 30")}, 2)...)
		var all sync.WaitGroup
		all.Go(func() { s.call(s.a, "one", 10) })
		all.Go(func() { s.call(s.b, "another", 10) })
		pass(10 * time.Second)
		got := statusOf("id", s.stored(), noon)
		if got.Waiters != 2 || got.Cause != "retrying after a rejection" {
			t.Errorf("got %+v; want two that retry", got)
		}
		s.wantAbout("they are expected", got.DrainsAt.Sub(noon), 20*time.Second)
		all.Wait()
		pass(durationOf(retryingTTLSeconds))
		if got := statusOf("id", s.stored(), noon); got.Waiters != 0 {
			t.Errorf("got %+v; want no waiters", got)
		}
	})
}
