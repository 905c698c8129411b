package locking

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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
