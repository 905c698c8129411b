package locking

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestAcquire_rejects_bad_input_before_any_call(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		resource string
		opts     []Option
		want     error
		text     string
	}{
		"no resource": {
			resource: "",
			want:     ErrInvalidResource, text: "resource is empty",
		},
		"a long resource": {
			resource: strings.Repeat("x", 2000),
			want:     ErrInvalidResource, text: "use at most 1024",
		},
		"not UTF-8": {
			resource: "\xff",
			want:     ErrInvalidResource, text: "UTF-8",
		},
		"a short TTL": {
			resource: "r", opts: []Option{WithTTL(999 * time.Millisecond)},
			want: ErrInvalidOptions, text: "WithTTL(999ms); use at least 1s",
		},
		"a TTL longer than a quarantine": {
			resource: "r", opts: []Option{WithTTL(time.Hour)},
			want: ErrInvalidOptions, text: "raise Options.Quarantine",
		},
		"a deadline in the past": {
			resource: "r", opts: []Option{WithDeadline(time.Now().Add(-time.Second))},
			want: ErrNotAcquired, text: "WithDeadline has passed",
		},
		"a limit without permits": {
			resource: "r", opts: []Option{nil, WithPlaces(0)},
			want: ErrInvalidOptions, text: "WithPlaces(0); a limit needs",
		},
		"Again without a lease": {
			resource: "r", opts: []Option{Again(nil)},
			want: ErrInvalidOptions, text: "Again needs a lease",
		},
		"Again of another resource": {
			resource: "r", opts: []Option{Again(&Lease{resource: "s"})},
			want: ErrInvalidOptions, text: "the same resource",
		},
		"a negative wait": {
			resource: "r", opts: []Option{WithWait(-1)},
			want: ErrInvalidOptions, text: "WithWait(-1ns)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fake := newFake()
			m := fake.manager(t, Options{})
			m.quarantine = time.Minute
			_, err := m.Acquire(t.Context(), test.resource, test.opts...)
			wantErr(t, err, test.want)
			wantText(t, err, test.text)
			if prefix := "locking: acquire: "; !strings.HasPrefix(err.Error(), prefix) {
				t.Errorf("got %q; want it to begin with %q", err, prefix)
			}
			if fake.count("obtain") != 0 {
				t.Fatal("it sent a request to Redis")
			}
		})
	}
}

// Callers use such values for "no limit". They must not overflow.
func TestAcquire_accepts_the_longest_wait_and_the_latest_deadline(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r", WithWait(math.MaxInt64), WithDeadline(time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)))
		if remaining := time.Until(lease.Deadline()); remaining != validity {
			t.Errorf("got a lease for %s; want %s", remaining, validity)
		}
		pause(time.Minute)
		if err := lease.Err(); err != nil {
			t.Errorf("after a minute: got %v; want a valid lease", err)
		}
		r, err := m.newRequest("r", []Option{WithWait(math.MaxInt64)})
		if err != nil || r.wait != forever {
			t.Errorf("got a wait of %s, %v; want %s", r.wait, err, forever)
		}
	})
}

func TestAcquire_rejects_a_resource_whose_lease_its_context_carries(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		one, two := acquire(t, m, "one"), acquire(t, m, "two")
		ctx := NewContext(t.Context(), one, two)
		for _, resource := range []string{"one", "two"} {
			_, err := m.Acquire(ctx, resource)
			wantErr(t, err, ErrReentrant)
		}
		must(t, <-acquireAsync(ctx, m, "three"))
		must(t, <-acquireAsync(ctx, fake.manager(t, Options{Namespace: "elsewhere"}), "one"))
		release(t, one)
		must(t, <-acquireAsync(ctx, m, "one")) // its lease was released
	})
}
