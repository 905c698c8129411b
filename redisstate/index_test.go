package redisstate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// setClockAhead sets the clock of a store ahead of the clock of Redis.
func setClockAhead(s *Store, d time.Duration) {
	s.keys.index.now = func() time.Time { return time.Now().Add(d) }
}

func TestScan_lists_each_live_config_of_a_workflow_once(t *testing.T) {
	t.Parallel()
	for _, n := range []int{2, 2*scanCount + 2} {
		server := newServer(t)
		s := newStore(t, newClient(t, server), quiet())
		entries := make([]Entry, n)
		for i := range entries {
			entries[i] = Entry{ID: fmt.Sprint(i), Workflow: "w", Value: i, TTL: time.Duration(1+i%2) * time.Hour}
		}
		save(t, s, entries...)
		for _, want := range []int{n, n / 2} {
			seen := make(map[Key]bool)
			for key, err := range s.Scan(t.Context(), Scope{Workflow: "w"}) {
				if err != nil || seen[key] {
					t.Fatalf("got %v twice, or %v", key, err)
				}
				seen[key] = true
			}
			if len(seen) != want {
				t.Errorf("got %d configs; want %d", len(seen), want)
			}
			server.FastForward(time.Hour)
		}
	}
}

func TestIndex_drops_configs_long_after_their_expiry(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s := newStore(t, newClient(t, server), quiet())
	save(t, s, Entry{ID: "old", Workflow: "w", Value: 1, TTL: time.Hour}, Entry{ID: "a", Workflow: "w", Value: 1})
	save(t, s, Entry{ID: "old", Workflow: "w", Value: 2, TTL: time.Hour}) // creates a previous version
	for i, test := range []struct {
		ahead  time.Duration
		listed bool
	}{
		{ahead: trimAfter + time.Hour - time.Minute, listed: true},
		{ahead: trimAfter + time.Hour + time.Minute, listed: false},
	} {
		setClockAhead(s, test.ahead)
		save(t, s, Entry{ID: "a", Workflow: "w", Value: i + 2})
		for _, index := range []string{s.space.WorkflowIndex("w"), s.space.WorkflowPreviousIndex("w")} {
			got, err := server.ZMembers(index)
			must(t, err)
			listed := slices.ContainsFunc(got, func(member string) bool { return strings.HasSuffix(member, "old") })
			if listed != test.listed {
				t.Errorf("%s after %v: got %v; want old listed: %v", index, test.ahead, got, test.listed)
			}
		}
	}
}

// A Cluster failover can lose an index without its configs.
func TestIndex_is_restored_when_a_config_is_extended(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	s := newStore(t, newClient(t, server), quiet())
	save(t, s, Entry{ID: "a", Workflow: "w", Value: 1})
	server.Del(s.space.WorkflowIndex("w"))
	wantListed(t, s, "w", 0)
	wantCount(t, 1)(s.Extend(t.Context(), 48*time.Hour, ID("a")))
	wantListed(t, s, "w", 1)
}
