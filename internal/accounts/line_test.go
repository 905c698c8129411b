package accounts

import (
	"context"
	"sync"
	"testing"
	"time"
)

func TestLateRequests_of_two_workers_do_not_wait_for_each_other(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		s.settle()
		ctx, cancel := context.WithTimeout(s.Context(), 40*time.Second)
		defer cancel()
		var all sync.WaitGroup
		for _, p := range []*process{s.a, s.b} {
			all.Go(func() { _, _ = s.outcome(request(p.activity(ctx, normal), "late", 24_000)) }) // there is room for one
			s.settle()
		}
		all.Wait()
		s.wantAbout("one was sent", s.sentAt("late"), 30*time.Second)
	})
}
