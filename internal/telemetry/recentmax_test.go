package telemetry

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRecentMax_follows_what_is_still_observed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newRecentMax("age", "")
		observeFor := func(span time.Duration, ages ...time.Duration) (lowest float64) {
			lowest = time.Hour.Seconds()
			for range span / (3 * time.Second) {
				for _, age := range ages {
					m.Observe(age)
				}
				<-time.After(3 * time.Second)
				lowest = min(lowest, m.seconds())
			}
			return lowest
		}
		if got := observeFor(time.Minute, time.Hour, time.Minute); got != 3600 {
			t.Errorf("got %v s with two observers; want the higher one's throughout", got)
		}
		if got := observeFor(2*recentPeriod, time.Minute); got != 60 {
			t.Errorf("got %v s after the higher one has stopped; want 60", got)
		}
		if got := observeFor(2 * recentPeriod); got != 0 {
			t.Errorf("got %v s without observers; want 0", got)
		}
	})
}
