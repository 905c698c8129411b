package querypace

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueue_bounds_the_queries_of_any_number_of_callers(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isThrottled bool
		takes       time.Duration
		want        int32 // in 10 s
	}{
		"a quick source":           {want: 4*20 + 10*20},
		"a slow source":            {takes: 4 * time.Second, want: 3 * 20},
		"at Temporal's rate limit": {isThrottled: true, want: 1 + 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				q := New(20, func() bool { return test.isThrottled })
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second+time.Millisecond)
				defer cancel()
				var queries atomic.Int32
				var callers sync.WaitGroup
				for range 2000 {
					callers.Go(func() {
						if done, err := q.Wait(ctx); err == nil {
							queries.Add(1)
							<-time.After(test.takes)
							done()
						}
					})
				}
				callers.Wait()
				if got := queries.Load(); got != test.want {
					t.Errorf("got %d queries; want %d", got, test.want)
				}
			})
		})
	}
}

func TestTry_fails_beyond_the_bounds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := New(1, func() bool { return false })
		for range 4 {
			done, ok := q.Try()
			if _, second := q.Try(); !ok || second {
				t.Fatalf("got %t and %t; want one query in flight", ok, second)
			}
			done()
		}
		if _, ok := q.Try(); ok {
			t.Error("got a query beyond the burst")
		}
		<-time.After(time.Second)
		if _, ok := q.Try(); !ok {
			t.Error("got no query after a second")
		}
	})
}
