package locking

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

// recordingManager records the resources that were requested.
type recordingManager struct {
	*Manager
	requested []string
}

func (m *recordingManager) Acquire(ctx context.Context, resource string, opts ...Option) (*Lease, error) {
	m.requested = append(m.requested, resource)
	return m.Manager.Acquire(ctx, resource, opts...)
}

func TestAcquireAll_acquires_leases_in_the_order_of_their_names(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		recorder := &recordingManager{Manager: m}
		resources := []string{"c", "a", "b", "a"}
		leases, err := AcquireAll(t.Context(), recorder, slices.Clone(resources))
		must(t, err)
		var names []string
		for _, lease := range leases {
			names = append(names, lease.Resource())
			release(t, lease)
		}
		if want := []string{"a", "b", "c"}; !slices.Equal(recorder.requested, want) {
			t.Errorf("got requests for %v; want %v", recorder.requested, want)
		}
		if !slices.Equal(names, resources) || leases[1] != leases[3] {
			t.Errorf("got leases of %v; want %v, with one lease of a", names, resources)
		}
	})
}

func TestAcquireAll_has_one_wait_for_all_and_holds_none_after_an_error(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		manager Options
		opts    []Option
	}{
		"WithWait":     {opts: []Option{WithWait(3 * time.Second)}},
		"Options.Wait": {manager: Options{Wait: 3 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, other *Manager) {
				m := fake.manager(t, test.manager)
				late, held := acquire(t, other, "a"), acquire(t, other, "b")
				time.AfterFunc(2*time.Second, func() { _ = late.Release(t.Context()) })
				_, err := AcquireAll(t.Context(), m, []string{"b", "a"}, test.opts...)
				wantErr(t, err, ErrNotAcquired)
				if took := time.Since(fake.started); took < 3*time.Second || took > 3500*time.Millisecond {
					t.Errorf("it took %v; want 3s", took)
				}
				release(t, acquire(t, m, "a", noWait))
				release(t, held)
			})
		})
	}
}

func TestAcquireAll_fails_if_it_loses_a_lease_while_it_waits_for_another(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		other := fake.manager(t, Options{})
		late := acquire(t, other, "b")
		go func() {
			pause(time.Second)
			fake.deleteLock(m, "a")
			pause(DefaultTTL / 2) // long enough for a renewal, which notices it
			_ = late.Release(t.Context())
		}()
		leases, err := AcquireAll(t.Context(), m, []string{"a", "b"}, WithWait(time.Minute))
		wantErr(t, err, ErrNotAcquired)
		if leases != nil || errors.Is(err, ErrLost) {
			t.Errorf("got %v, %v; want no leases, and not ErrLost", leases, err)
		}
		for _, resource := range []string{"a", "b"} {
			release(t, acquire(t, other, resource, noWait))
		}
	})
}

// While Redis hangs, many releases take no longer than one.
func TestAcquireAll_releases_in_parallel(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, fake.manager(t, Options{}), "z")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, func() {
			fake.inject("release", always(hangs))
			cancel()
		})
		_, err := AcquireAll(ctx, m, []string{"a", "b", "c", "d", "e", "f", "g", "h", "z"}, WithWait(time.Minute))
		wantErr(t, err, context.Canceled)
		if took := time.Since(fake.started) - time.Second; took > releaseTimeout+time.Second {
			t.Errorf("it returned %v after its context ended; want the time of one release", took)
		}
		fake.inject("release", always(none))
	})
}
