package locking

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestClose_ends_and_releases_all_leases(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		began := time.Now()
		must(t, m.Close(t.Context()))
		if took := time.Since(began); took > 0 { // hosts close the clients soon after
			t.Errorf("the lease was held for another %s", took)
		}
		wantErr(t, lease.Err(), ErrLost)
		wantErr(t, lease.Err(), ErrClosed)
		wantErr(t, lease.Release(t.Context()), ErrNotHeld)
		if fake.remainingTTL(m, "r") != 0 {
			t.Fatal("the lock is still held")
		}
		_, err := m.Acquire(t.Context(), "r")
		wantErr(t, err, ErrClosed)
	})
}

func TestClose_ends_the_waits_of_Acquire(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, fake.manager(t, Options{}), "r")
		first, second := acquireAsync(t.Context(), m, "r"), acquireAsync(t.Context(), m, "r")
		synctest.Wait()
		must(t, m.Close(t.Context()))
		wantErr(t, <-first, ErrClosed)
		wantErr(t, <-second, ErrClosed)
	})
}

func TestClose_returns_when_its_context_ends(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, m, "r")
		fake.inject("release", always(hangs))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantErr(t, m.Close(ctx), context.DeadlineExceeded)
	})
}

func TestClose_works_while_others_acquire(t *testing.T) {
	t.Parallel()
	for range 50 {
		m := newFake().manager(t, Options{})
		ended := make(chan error)
		for range 4 {
			go func() {
				var err error
				for err == nil {
					err = <-acquireAsync(context.Background(), m, "r", WithWait(time.Minute))
				}
				ended <- err
			}()
		}
		must(t, m.Close(context.Background()))
		for range 4 {
			if err := <-ended; !errors.Is(err, ErrClosed) && !errors.Is(err, ErrNotHeld) {
				t.Error(err)
			}
		}
	}
}
