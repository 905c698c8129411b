package locking

import (
	"testing"
)

func TestFromContext_returns_the_first_lease_if_there_is_one(t *testing.T) {
	t.Parallel()
	first, second := new(Lease), new(Lease)
	for name, test := range map[string]struct {
		leases []*Lease
		want   *Lease
	}{
		"none":        {},
		"a nil lease": {leases: []*Lease{nil}},
		"two":         {leases: []*Lease{first, second}, want: first},
	} {
		if got, ok := FromContext(NewContext(t.Context(), test.leases...)); got != test.want || ok != (test.want != nil) {
			t.Errorf("%s: got %p, %t; want %p", name, got, ok, test.want)
		}
	}
}

func TestAcquire_ignores_unrelated_leases_in_its_context(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		ofTaskQueue := acquire(t, m, "r", WithPlaces(1), ForTaskQueue())
		must(t, <-acquireAsync(NewContext(t.Context(), nil, ofTaskQueue), m, "r", WithPlaces(1)))
	})
}
