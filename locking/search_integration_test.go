//go:build integration

package locking

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// statOf returns the number that follows a field's name in INFO.
func statOf(t *testing.T, server *redis.Client, field string) (n int) {
	t.Helper()
	_, rest, _ := strings.Cut(server.Info(t.Context(), "all").Val(), "\n"+field)
	_, _ = fmt.Sscanf(rest, "%d", &n)
	return n
}

// searchAsWaiter requests permit 1 of the limit "r" with a shared search, and returns the refusal.
func searchAsWaiter(t *testing.T, m *Manager, permits, highest int) *refusal {
	t.Helper()
	s := search{permits: permits, highest: highest, sharedKey: m.space.LimitSearch("r", permits, highest)}
	l := m.masters.lock(claim{keys: keysOf(m.space, "r", 1), search: s})
	defer l.undo()
	_, err := l.obtain(t.Context(), time.Minute)
	refused, isRefusal := errors.AsType[*refusal](err)
	if !isRefusal {
		t.Fatalf("got %v; want a refusal", err)
	}
	return refused
}

func TestSearch_is_shared_by_waiters(t *testing.T) {
	t.Parallel()
	const held, requests = 2 * largeLimit, 50
	for name, permits := range map[string]int{"a full limit": held, "a lowered limit": held / 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 1)
			m, control := s.open(t, longLeases), s[0].ControlClient(t)
			takeAll(t, m, held)
			before, began := statOf(t, control, "cmdstat_get:calls="), time.Now()
			first := searchAsWaiter(t, m, permits, held)
			for range requests - 1 {
				if got := searchAsWaiter(t, m, permits, held); got.holder != first.holder || got.holder.By == "" {
					t.Fatalf("got %+v; want the holder %+v", *got, first.holder)
				}
			}
			searches := 1 + int(2*time.Since(began)/maxBlock)
			if got, want := statOf(t, control, "cmdstat_get:calls=")-before, searches*held+3*requests; got > want {
				t.Errorf("got %d reads; want at most %d", got, want)
			}
		})
	}
}

// A slow Redis always has some permits that are being handed over.
func TestSearch_is_shared_while_a_few_permits_are_free(t *testing.T) {
	t.Parallel()
	const permits, free, requests = 4 * largeLimit, 20, 50
	s := startMasters(t, 1)
	m, control := s.open(t, longLeases), s[0].ControlClient(t)
	for permit := 1; permit <= permits-free; permit++ {
		must(t, control.Set(t.Context(), m.space.Place("r", permit), "another holder", 0).Err())
	}
	began := time.Now()
	for range requests {
		if got := searchAsWaiter(t, m, permits, permits).free; len(got) != 8 {
			t.Fatalf("got the free permits %v; want 8", got)
		}
	}
	searches := 1 + int(2*time.Since(began)/maxBlock)
	if got, want := statOf(t, control, "cmdstat_get:calls="), searches*permits+free*requests; got > want {
		t.Errorf("got %d reads; want at most %d", got, want)
	}
}

func TestSearch_reports_free_permits_and_the_oldest_holder_to_all_waiters(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		const permits = 6
		m := open()
		take := func(permit int, holder string) {
			value := newToken() + holder
			for _, master := range m.masters.(*quorum).masters {
				must(t, master.client.Set(t.Context(), m.space.Place("r", permit), value, time.Minute).Err())
			}
		}
		take(1, `{"by":"old","at":1700000000000001}`)
		take(2, `{"by":"old","at":1700000000000002,"of":6}`)
		for permit := 3; permit < permits; permit++ {
			take(permit, holder{At: 1700000000000003, Yields: true}.text())
			got := searchAsWaiter(t, m, permits, permits)
			if len(got.free) != permits-permit || slices.Contains(got.free, permit) || got.holder.At != 1700000000000001 {
				t.Errorf("got %+v; want the permits above %d, and the holder of permit 1", *got, permit)
			}
		}
	})
}

func TestSearch_that_is_wrong_neither_hides_a_permit_nor_exceeds_a_limit(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	leases := takeAll(t, m, 4)
	release(t, leases[2])
	for _, stored := range []string{"unreadable", fmt.Sprint(time.Now().Add(time.Hour).UnixMilli(), " 1 0  ")} {
		runCommand(t, s[0], "set", m.space.LimitSearch("r", 4, 4), stored)
		if got := searchAsWaiter(t, m, 4, 4).free; !slices.Equal(got, []int{2}) {
			t.Errorf("got the free permits %v with the search %q; want 2", got, stored)
		}
	}

	release(t, leases[1])
	runCommand(t, s[0], "set", m.space.LimitSearch("r", 2, 4), fmt.Sprint(time.Now().UnixMilli(), " 0 0 1,2 "))
	searchAsWaiter(t, m, 2, 4) // permits 3 and 4 fill the lowered limit
}

// The requested permit is free, but the holders of the other three exceed the new limit.
func TestSearch_that_is_shared_keeps_a_lowered_limit(t *testing.T) {
	t.Parallel()
	const before, lowered = 4, 2
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	release(t, takeAll(t, m, before)[1])
	foundFull := fmt.Sprint(time.Now().UnixMilli(), " 1 0  ") // grant.lua has the format
	runCommand(t, s[0], "set", m.space.LimitSearch("r", lowered, before), foundFull)
	searchAsWaiter(t, m, lowered, before) // fails unless it is refused
}
