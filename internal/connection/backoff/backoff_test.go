package backoff

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff_doubles_its_waits_up_to_the_longest(t *testing.T) {
	t.Parallel()
	var b Backoff
	for i, ms := range []int{25, 50, 100, 200, 400, 800, 800, 800} {
		want := time.Duration(ms) * time.Millisecond
		if got := b.Next(); got < want*3/4 || got > want*5/4 {
			t.Errorf("wait %d is %v; want about %v", i, got, want)
		}
	}
	b.Failures = 1000
	if got := b.Next(); got < Longest*3/4 || got > Longest*5/4 {
		t.Errorf("after many failures the wait is %v; want about %v", got, Longest)
	}
}

func TestWait_ends_with_its_context(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		var b Backoff
		if err := b.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v; want the error of the context", err)
		}
		if err := b.Wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestJitter_accepts_a_delay_that_is_too_short_to_vary(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 1} {
		if got := Jitter(delay); got < 0 || got > delay {
			t.Errorf("Jitter(%v) is %v; want at most that", delay, got)
		}
	}
}
