package locking

import (
	"errors"
	"regexp"
	"slices"
	"testing"
	"time"
)

// requestFirstPermit requests permit 1 of the limit "r". It returns the refusal, or nil after a grant.
func (e *embeddedQuorum) requestFirstPermit(s search) *refusal {
	e.t.Helper()
	_, err := e.lock(claim{keys: keysOf(e.space, "r", 1), search: s}).obtain(e.ctx(), DefaultTTL)
	refused, isRefusal := errors.AsType[*refusal](err)
	if !isRefusal {
		must(e.t, err)
	}
	return refused
}

// givePermits gives permits of the limit "r" to other holders, the oldest first.
func (e *embeddedQuorum) givePermits(permits ...int) {
	e.t.Helper()
	for i, permit := range permits {
		must(e.t, e.servers[0].Set(e.space.Place("r", permit), newToken()+holder{At: int64(i + 1), Yields: true}.text()))
	}
}

func TestGrant_follows_the_reservation_of_a_slow_waiter(t *testing.T) {
	t.Parallel()
	const bySlow = "2 slow" // Both permits are reserved for the waiter with the name "slow".
	for name, test := range map[string]struct {
		held          []int
		woken         bool
		reserveAs     string
		before, after string // These are the stored reservations.
		wantGrant     bool
		wantFree      []int
	}{
		"a full limit is reserved":           {held: []int{1, 2}, woken: true, reserveAs: "slow", after: bySlow},
		"a limit with room is not reserved":  {held: []int{1}, woken: true, reserveAs: "slow", wantFree: []int{2}},
		"a newcomer reserves nothing":        {held: []int{1, 2}},
		"the first reservation stays":        {held: []int{1, 2}, woken: true, reserveAs: "other", before: bySlow, after: bySlow},
		"a newcomer gets no reserved permit": {before: bySlow, after: bySlow},
		"another woken waiter gets a permit": {woken: true, before: bySlow, after: bySlow, wantGrant: true},
		"the waiter's grant ends it":         {woken: true, reserveAs: "slow", before: bySlow, wantGrant: true},
	} {
		e := newEmbeddedQuorum(t, 1)
		e.givePermits(test.held...)
		key := e.space.LimitReserved("r")
		if test.before != "" {
			must(t, e.servers[0].Set(key, test.before))
		}
		refused := e.requestFirstPermit(search{permits: 2, woken: test.woken, reserveAs: test.reserveAs})
		if (refused == nil) != test.wantGrant || (refused != nil && !slices.Equal(refused.free, test.wantFree)) {
			t.Errorf("%s: got %#v; want a grant: %t, and the free permits %v", name, refused, test.wantGrant, test.wantFree)
		}
		if got, _ := e.servers[0].Get(key); got != test.after {
			t.Errorf("%s: got the reservation %q; want %q", name, got, test.after)
		}
	}
}

func TestGrant_names_the_oldest_holder_and_no_free_permit_of_a_full_limit(t *testing.T) {
	t.Parallel()
	for name, held := range map[string][]int{
		"all permits are held":                  {3, 1, 2},
		"higher permits fill a lowered limit":   {1, 4, 5},
		"higher permits exceed a lowered limit": {1, 4, 5, 6},
	} {
		e := newEmbeddedQuorum(t, 1)
		e.servers[0].SetTime(time.Now()) // The clock stands still, so the second request reuses the first one's search.
		e.givePermits(held...)
		for range 2 {
			refused := e.requestFirstPermit(search{permits: 3, highest: 6, sharedKey: e.space.LimitSearch("r", 3, 6)})
			if refused == nil || len(refused.free) > 0 || refused.holder.At != 1 {
				t.Errorf("%s: got %#v; want a refusal with only the oldest holder", name, refused)
			}
		}
	}
}

// The pattern is the one with which version 1.0.2 parses a shared search.
func TestGrant_shares_its_search_in_the_format_of_the_last_release(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	e.givePermits(1, 3)
	key := e.space.LimitSearch("r", 4, 4)
	_ = e.requestFirstPermit(search{permits: 4, highest: 4, sharedKey: key})
	if got, _ := e.servers[0].Get(key); !regexp.MustCompile(`^\d+ 0 0 2,4 .*"at":1,"yields":true`).MatchString(got) {
		t.Errorf("got %q; want the time, two zeros, the free permits and the oldest holder", got)
	}
}
