package notifier

import (
	"testing"
)

func TestSummary_says_what_is_wrong(t *testing.T) {
	t.Parallel()
	failed := []Event{chargeAt(1, 0, StatusFailed, "card declined"), ownAt(2, StatusFailed, "pay: card declined")}
	for name, test := range map[string]struct {
		events []Event
		at     int
		group  Group
		note   string
	}{
		"a task that runs":      {[]Event{progressAt(0, 1, `{"done":1,"of":5}`)}, 999, GroupRunning, "charge: 1 of 5"},
		"a short wait":          {[]Event{chargeAt(0, 1, StatusWaiting, "lock")}, 59, GroupRunning, "charge waits for a lock"},
		"a long wait":           {[]Event{chargeAt(0, 1, StatusWaiting, "lock")}, 60, GroupStuck, "charge waits for a lock"},
		"a result from outside": {[]Event{chargeAt(0, 1, StatusWaiting, "result pending")}, 999, GroupRunning, "charge waits for its result"},
		"no worker takes it":    {[]Event{chargeAt(0, 0, StatusPending, "")}, 60, GroupStuck, "charge waits for a worker"},
		"a pause":               {[]Event{chargeAt(0, 1, StatusPaused, "redis")}, 1, GroupPaused, "charge waits for Redis"},
		"a failed attempt":      {[]Event{chargeAt(0, 1, StatusFailed, "busy")}, 1, GroupRunning, "charge will be tried again: busy"},
		"a task's error":        {failed, 3, GroupFailed, "charge: pay: card declined"},
		"another error":         {[]Event{failed[0], ownAt(2, StatusFailed, "terminated")}, 3, GroupFailed, "terminated"},
		"success":               {retried, 99, GroupEnded, ""},
	} {
		s := fold(test.events...).Summary()
		if group, note := s.Group(second(test.at)), s.Note().Text; group != test.group || note != test.note {
			t.Errorf("%s: got group %d, %q; want %d, %q", name, group, note, test.group, test.note)
		}
	}
}

func TestSummary_finds_tasks_and_errors_also_when_they_are_forgotten(t *testing.T) {
	t.Parallel()
	w := fold(retried...)
	w.forgetPast()
	w.Apply(retried[2]) // late
	s := w.Summary()
	if len(w.Tasks) != 0 || s.Tasks != 1 || s.TasksDone != 1 {
		t.Errorf("got %d tasks in memory, %d of %d done; want none, and 1 of 1", len(w.Tasks), s.TasksDone, s.Tasks)
	}
	if !s.Contains([]string{"order-17", "chargecard", "length_exceeded"}) || s.Contains([]string{"charge", "refund"}) {
		t.Errorf("got the searched text %q; want id, activity type and error in it, and no refund", s.searched)
	}
}
