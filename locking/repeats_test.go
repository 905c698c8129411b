package locking

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// testRepeats records the repetitions, and fails those that it has an error for.
type testRepeats struct {
	*repeats
	errs sync.Map // by key
	sent chan string
}

func newTestRepeats(closing context.Context) *testRepeats {
	r := &testRepeats{repeats: newRepeats(closing, nil), sent: make(chan string, 2*maxRepeats)}
	r.release = func(_ context.Context, keys []string) error {
		r.sent <- keys[0]
		found, _ := r.errs.Load(keys[0])
		err, _ := found.(error)
		return err
	}
	return r
}

// sentIn returns the keys of the requests in the next period.
func (r *testRepeats) sentIn(period time.Duration) (keys []string) {
	synctest.Sleep(period)
	for range len(r.sent) {
		keys = append(keys, <-r.sent)
	}
	return keys
}

func TestReleases_are_repeated_once_after_20_s_up_to_a_maximum_number(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTestRepeats(t.Context())
		for range 2 {
			for i := range maxRepeats + 1 {
				r.add([]string{strconv.Itoa(i)})
			}
			got := []int{len(r.sentIn(19 * time.Second)), len(r.sentIn(time.Second)), len(r.sentIn(time.Hour))}
			if want := []int{0, maxRepeats, 0}; !slices.Equal(got, want) {
				t.Errorf("got %d requests before, at and after 20 s; want %d", got, want)
			}
		}
	})
}

func TestRepeated_release_is_retried_until_its_server_is_back(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTestRepeats(t.Context())
		r.errs.Store("down", ErrUnavailable)
		r.errs.Store("closed", ErrClosed)
		for _, key := range []string{"down", "closed", "up"} {
			r.add([]string{key})
		}
		if sent := r.sentIn(time.Hour); !slices.Contains(sent, "up") || len(sent) > 4000 {
			t.Errorf("got %d requests in an hour; want about one a second, also for the other server", len(sent))
		}
		r.errs.Delete("down")
		if sent := r.sentIn(time.Hour); !slices.Equal(sent, []string{"down"}) {
			t.Errorf("got %d requests after the outage; want one", len(sent))
		}
	})
}

func TestRepeated_releases_stop_when_the_Manager_closes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBackground()
		r := newTestRepeats(b.closing)
		r.add([]string{"a"})
		<-b.stop()
		if sent := r.sentIn(time.Hour); len(sent) > 0 {
			t.Errorf("got the requests %q after Close", sent)
		}
	})
}
