package locking

import (
	"testing"
	"time"
)

// checkInAt reports to the waiter list of a limit at a time of the server.
func (e *embeddedQuorum) checkInAt(now time.Time, permits int, entry listEntry, waited time.Duration) checkInReply {
	e.t.Helper()
	e.servers[0].SetTime(now)
	w := waiter{permits: permits, keys: e.keys, inProcess: 1}
	reply, err := sendCheckIn(e.ctx(), e.masters[0].client, w, entry, waited)
	must(e.t, err)
	return reply
}

func TestWaiterList_keeps_a_process_only_while_its_check_in_is_recent(t *testing.T) {
	t.Parallel()
	start := time.Unix(1_800_000_000, 0).Add(100 * time.Millisecond)
	for name, test := range map[string]struct{ after, wantLongestWait time.Duration }{
		"a second later":         {after: time.Second, wantLongestWait: time.Hour + time.Second},
		"the process has died":   {after: 1600 * time.Millisecond},
		"the clock was set back": {after: -50 * time.Millisecond},
	} {
		e := newEmbeddedQuorum(t, 1)
		e.checkInAt(start, 1, listEntry{id: "old"}, time.Hour)
		e.checkInAt(start, 2, listEntry{id: "of-another-list"}, 2*time.Hour)
		if got := e.checkInAt(start.Add(test.after), 1, listEntry{id: "new"}, 0).longestWait; got != test.wantLongestWait {
			t.Errorf("%s: the longest wait is %v; want %v", name, got, test.wantLongestWait)
		}
	}
}

func TestWaiterList_keeps_the_length_of_a_wait_when_the_clock_is_set_back(t *testing.T) {
	t.Parallel()
	e, now := newEmbeddedQuorum(t, 1), time.Now()
	entry := e.checkInAt(now, 1, listEntry{id: "a"}, 0).entry
	if got := e.checkInAt(now.Add(-time.Hour), 1, entry, time.Second).longestWait; got != time.Second {
		t.Errorf("got a wait of %v; want 1s", got)
	}
}
