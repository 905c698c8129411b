package locking

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// If only the reply to the first request was lost, the second request finds its own token in Redis.
func TestAcquire_retries_with_the_same_token(t *testing.T) {
	t.Parallel()
	for name, broken := range map[string]fault{"reply lost": lostReply, "call lost": lostCall, "call hangs": hangs} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				fake.inject("obtain", firstCalls(2, broken))
				release(t, acquire(t, m, "r", noWait))
				if fake.count("obtain") != 3 {
					t.Fatalf("got %d requests; want 3", fake.count("obtain"))
				}
				if m.contentions() != 0 {
					t.Fatal("it counted its own lock as contention")
				}
			})
		})
	}
}

// The masters repeat what undo could not release; see TestAcquire_releases_what_it_may_have_got_without_a_reply.
func TestAcquire_undoes_its_request_once_while_Redis_hangs(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.inject("obtain", always(hangs))
		fake.inject("undo", always(hangs))
		_, err := m.Acquire(t.Context(), "r")
		wantErr(t, err, ErrUnavailable)
		if strings.Contains(err.Error(), "\n") {
			t.Errorf("got %q; want one line", err)
		}
		pause(time.Hour)
		if n := fake.count("undo"); n != 1 {
			t.Errorf("tried to undo it %d times; want once", n)
		}
	})
}

func TestAcquire_releases_a_lock_that_was_granted_after_its_context_ended(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.latency["obtain"] = time.Second
		why := errors.New("the caller's reason")
		ctx, cancel := context.WithTimeoutCause(t.Context(), 500*time.Millisecond, why)
		defer cancel()
		for range 2 { // the second call begins after the end
			_, err := m.Acquire(ctx, "r")
			wantErr(t, err, context.DeadlineExceeded)
			wantErr(t, err, why)
			synctest.Wait()
			if fake.remainingTTL(m, "r") != 0 || fake.count("obtain") != 1 {
				t.Fatalf("got a lock for %v and calls %v; want a free lock and one request", fake.remainingTTL(m, "r"), fake.calls)
			}
		}
	})
}

func TestAcquire_rejects_a_grant_that_is_about_to_expire(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.latency["obtain"] = time.Second - drift(time.Second)
		_, err := m.Acquire(t.Context(), "r", WithTTL(time.Second))
		wantErr(t, err, ErrUnavailable)
	})
}

func TestAcquire_waits_as_long_as_its_options_allow(t *testing.T) {
	t.Parallel()
	deadlineIn := func(d time.Duration) Option { return func(r *request) { r.deadline = time.Now().Add(d) } }
	for name, test := range map[string]struct {
		opts []Option
		want time.Duration
	}{
		"Options.Wait":                {want: DefaultWait},
		"WithWait":                    {opts: []Option{WithWait(25 * time.Second)}, want: 25 * time.Second},
		"no wait":                     {opts: []Option{noWait}},
		"a deadline that comes first": {opts: []Option{WithWait(time.Hour), deadlineIn(7 * time.Second)}, want: 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				acquire(t, fake.manager(t, Options{}), "r")
				_, err := m.Acquire(t.Context(), "r", test.opts...)
				wantErr(t, err, ErrNotAcquired)
				if waited := time.Since(fake.started); waited != test.want {
					t.Fatalf("waited %s; want %s", waited, test.want)
				}
				if n := m.contentions(); n != 1 {
					t.Fatalf("counted contention %d times; want once", n)
				}
			})
		})
	}
}

func TestAcquire_requests_the_lock_as_soon_as_it_is_woken(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, fake.manager(t, Options{}), "r")
		granted := acquireAsync(t.Context(), m, "r")
		synctest.Wait()
		release(t, lease)
		fake.wakeUps <- struct{}{}
		must(t, <-granted)
		if took := time.Since(fake.started); took > 0 {
			t.Errorf("the hand-over took %v; want no time", took)
		}
	})
}

func TestAcquire_does_not_retry_after_its_wait(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.inject("obtain", always(hangs))
		_, err := m.Acquire(t.Context(), "r", WithWait(time.Second))
		wantErr(t, err, ErrUnavailable)
		if took := time.Since(fake.started); took > opTimeout || fake.count("obtain") != 1 {
			t.Errorf("it took %s and %d requests; want at most %s and 1", took, fake.count("obtain"), opTimeout)
		}
	})
}

func TestAcquire_returns_only_ErrUnavailable_to_all_waiters_in_an_outage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.inject("obtain", always(hangs))
		var waiters []<-chan error
		for range 4 {
			waiters = append(waiters, acquireAsync(t.Context(), m, "r"))
		}
		for _, waiter := range waiters {
			if err := <-waiter; !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrNotAcquired) {
				t.Errorf("got %v; want only ErrUnavailable", err)
			}
		}
		if n := m.contentions(); n != 0 {
			t.Errorf("counted contention %d times; want 0", n)
		}
	})
}

func TestAcquire_that_is_canceled_in_the_queue_does_not_block_later_waiters(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		holder := acquire(t, m, "r")
		ctx, cancel := context.WithCancel(t.Context())
		first := acquireAsync(ctx, m, "r")
		synctest.Wait()
		second := acquireAsync(t.Context(), m, "r")
		synctest.Wait()
		cancel()
		wantErr(t, <-first, context.Canceled)
		release(t, holder)
		must(t, <-second)
	})
}

func TestAcquire_calls_its_callback_while_it_waits(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		var calls []string
		record := WithWaitCallback(func(w Waiting) { calls = append(calls, fmt.Sprintf("%s/%s", w.Elapsed, w.Remaining)) })
		acquire(t, m, "r", record)
		if len(calls) != 0 {
			t.Fatal("the callback was called without a wait")
		}
		_, err := m.Acquire(t.Context(), "r", record, WithWait(3500*time.Millisecond))
		wantErr(t, err, ErrNotAcquired)
		if want := "[0s/3.5s 800ms/2.7s 1.6s/1.9s 2.4s/1.1s 3.2s/300ms]"; fmt.Sprint(calls) != want {
			t.Fatalf("got %v; want %s", calls, want)
		}
	})
}

func TestAcquire_without_a_wait_does_not_call_the_wait_callback(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		acquire(t, m, "r")
		_, err := m.Acquire(t.Context(), "r", noWait, WithWaitCallback(func(w Waiting) { t.Errorf("got a callback with %+v", w) }))
		wantErr(t, err, ErrNotAcquired)
	})
}

func TestAcquire_behind_another_call_ends_with_its_own_wait(t *testing.T) {
	t.Parallel()
	for cause, want := range map[fault]error{none: ErrNotAcquired, hangs: ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			fake := newFake()
			m := fake.manager(t, Options{})
			acquire(t, m, "r")
			fake.inject("obtain", always(cause))
			first := acquireAsync(t.Context(), m, "r")
			pause(opTimeout + time.Second) // The first call has got a refusal or a timeout, and keeps trying.

			const wait = 123 * time.Millisecond
			began := time.Now()
			_, err := m.Acquire(t.Context(), "r", WithWait(wait))
			if took := time.Since(began); !errors.Is(err, want) || took != wait {
				t.Errorf("got %v after %v; want %v after %v", err, took, want, wait)
			}
			wantErr(t, <-first, want)
		})
	}
}

func TestAcquire_counts_a_wait_that_its_caller_ends_or_continues_as_canceled(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		acquire(t, m, "r")
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		canceled, cancelNow := context.WithCancel(t.Context())
		cancelNow()
		continued := telemetry.OfContinuedWait(t.Context())
		wantErr(t, <-acquireAsync(brief, m, "r"), context.DeadlineExceeded)
		wantErr(t, <-acquireAsync(canceled, m, "r"), context.Canceled)
		wantErr(t, <-acquireAsync(continued, m, "r"), ErrNotAcquired)
		must(t, <-acquireAsync(continued, m, "free"))
		if got := testutil.ToFloat64(m.telemetry.Metrics.LockAcquire.WithLabelValues(telemetry.LockCanceled)); got != 3 {
			t.Errorf("got %v canceled calls; want 3", got)
		}
	})
}

// refusingMasters refuse each request in the same way, and record what the requests have asked for.
type refusingMasters struct {
	*fakeMasters
	reply    refusal
	searches []search
}

func (r *refusingMasters) lock(c claim) lock {
	r.searches = append(r.searches, c.search)
	return refusedLock{lock: r.fakeMasters.lock(c), reply: r.reply}
}

type refusedLock struct {
	lock
	reply refusal
}

func (l refusedLock) obtain(context.Context, time.Duration) (uint64, error) { return 0, &l.reply }

func TestAcquire_retries_a_few_times_if_a_permit_may_be_free(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		for name, test := range map[string]struct {
			reply refusal
			want  int
		}{
			"the limit is full":                  {want: 1},
			"the vote is split":                  {reply: refusal{split: true}, want: 1 + quickTries},
			"others take the free permits first": {reply: refusal{free: []int{1}}, want: permitTries},
		} {
			refusing := &refusingMasters{fakeMasters: fake, reply: test.reply}
			m.masters = refusing
			_, err := m.Acquire(t.Context(), name, WithPlaces(2), noWait)
			if got := len(refusing.searches); !errors.Is(err, ErrNotAcquired) || got != test.want {
				t.Errorf("%s: got %v after %d requests; want ErrNotAcquired after %d", name, err, got, test.want)
			}
		}
	})
}

func TestWaiter_reserves_the_permits_after_it_has_lost_the_race_for_a_release(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		refusing := &refusingMasters{fakeMasters: fake}
		m.masters = refusing
		result := acquireAsync(t.Context(), m, "r", WithPlaces(2), WithWait(maxBlock))
		fake.wakeUps <- struct{}{}
		wantErr(t, <-result, ErrNotAcquired)

		got := refusing.searches
		reserving := search{permits: 2, woken: true, reserveAs: got[len(got)-1].reserveAs}
		// The quick retries are followed by one last request at the end of the wait.
		want := append([]search{{permits: 2}, {permits: 2, woken: true}}, slices.Repeat([]search{reserving}, quickTries+1)...)
		if reserving.reserveAs == "" || !slices.Equal(got, want) {
			t.Errorf("got the requests %+v; want %+v, with one name for the reservation", got, want)
		}
	})
}

func TestWaiting_has_no_time_if_the_holder_is_unknown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		acquire(t, m, "r")
		var got Waiting
		wantErr(t, <-acquireAsync(t.Context(), m, "r", WithWaitCallback(func(w Waiting) { got = w })), ErrNotAcquired)
		if got.Resource != "r" || !got.Since.IsZero() {
			t.Errorf("got %+v; want a zero Since", got)
		}
	})
}

func TestWaiter_for_a_large_limit_shares_searches_except_for_its_last_request(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		refusing := &refusingMasters{fakeMasters: fake}
		m.masters = refusing
		wantErr(t, <-acquireAsync(t.Context(), m, "r", WithPlaces(2*largeLimit)), ErrNotAcquired)
		if got := refusing.searches; got[0].sharedKey != "" || got[1].sharedKey == "" || got[len(got)-1].sharedKey != "" {
			t.Errorf("got the requests %+v; want shared searches only between the first and the last", got)
		}
	})
}

// A shared search from before the release would still report that the limit is full.
func TestWaiter_for_a_lowered_limit_counts_the_permits_again_after_a_release(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		refusing := &refusingMasters{fakeMasters: fake}
		m.masters = refusing
		result := acquireAsync(t.Context(), m, "r", WithPlaces(2), WithHighestPlace(2*largeLimit), WithWait(5*maxBlock))
		fake.wakeUps <- struct{}{}
		wantErr(t, <-result, ErrNotAcquired)
		if got := refusing.searches[1]; !got.woken || got.sharedKey != "" {
			t.Errorf("got the request %+v after the wake-up; want no shared search", got)
		}
	})
}
