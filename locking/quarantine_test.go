package locking

import "testing"

// A Redis that starts with an append-only file for the first time is empty.
func TestQuarantine_applies_unless_both_processes_have_an_append_only_file(t *testing.T) {
	t.Parallel()
	for _, before := range []bool{false, true} {
		for _, after := range []bool{false, true} {
			q, restarted := newQuarantine(Options{}.withDefaults(), 1), &process{runID: "second", isAppendOnly: after}
			q.impose("redis:6379", &process{runID: "first", isAppendOnly: before})
			q.impose("redis:6379", restarted)
			if (restarted.quarantine == 0) != (before && after) {
				t.Errorf("append-only before: %t, after: %t; got a quarantine of %v", before, after, restarted.quarantine)
			}
		}
	}
}
