package notifier

import (
	"testing"
	"time"
)

func TestTask_shows_what_matters_most_of_its_calls(t *testing.T) {
	t.Parallel()
	alone := func(call int64, attempt int32, s Status) Event {
		return changed(chargeAt(int(call), attempt, s, ""), func(ev *Event) { ev.Call = call })
	}
	overlapping := func(call int64, s Status) Event {
		return changed(alone(call, 0, s), func(ev *Event) { ev.Overlaps = true })
	}
	for name, test := range map[string]struct {
		events []Event
		want   Status
	}{
		"a failure, and then a success": {[]Event{overlapping(1, StatusFailed), overlapping(2, StatusSuccess)}, StatusFailed},
		"a success, and then a failure": {[]Event{overlapping(2, StatusSuccess), overlapping(1, StatusTimedOut)}, StatusTimedOut},
		"a further call":                {[]Event{overlapping(1, StatusFailed), overlapping(2, StatusSuccess), alone(3, 0, StatusSuccess)}, StatusSuccess},
		"a further overlapping call":    {[]Event{overlapping(1, StatusFailed), overlapping(3, StatusPending), alone(3, 1, StatusSuccess)}, StatusFailed},
		"an open call":                  {[]Event{alone(1, 1, StatusRunning), overlapping(2, StatusSuccess)}, StatusRunning},
		"an open call, and the end":     {[]Event{alone(1, 1, StatusRunning), overlapping(2, StatusSuccess), ownAt(9, StatusFailed, "")}, StatusCanceled},
		"a late event":                  {[]Event{overlapping(1, StatusSuccess), overlapping(2, StatusSuccess), alone(1, 1, StatusRunning)}, StatusSuccess},
		"a retry that succeeds":         {[]Event{alone(1, 1, StatusFailed), overlapping(2, StatusSuccess), overlapping(1, StatusSuccess)}, StatusSuccess},
		"one call after another":        {[]Event{alone(1, 0, StatusFailed), alone(2, 0, StatusSuccess)}, StatusSuccess},
		"a result that was lost":        {[]Event{alone(1, 1, StatusRunning), alone(2, 0, StatusSuccess)}, StatusSuccess},
	} {
		if got := fold(test.events...).Tasks[0].Status; got != test.want {
			t.Errorf("%s: got %s; want %s", name, got, test.want)
		}
	}
}

func TestTask_takes_its_try_from_a_status_source(t *testing.T) {
	t.Parallel()
	requeued := changed(chargeAt(20, 2, StatusPaused, "redis"), func(ev *Event) { ev.Try = 1 })
	task := fold(fromTemporal(chargeAt(1, 1, StatusRunning, "")), fromTemporal(requeued)).Tasks[0]
	if attempts := task.Attempts(); len(attempts) != 1 || task.Try != 1 {
		t.Errorf("got try %d and the attempts %+v; want one", task.Try, attempts)
	}
}

func TestWorkflow_has_no_running_time_before_its_delayed_start(t *testing.T) {
	t.Parallel()
	delayed := changed(fromTemporal(ownAt(5, StatusPending, "")), func(ev *Event) { ev.NextAttempt = second(3600) })
	if got := fold(ownAt(0, StatusPending, ""), delayed).Elapsed(runStart.Add(time.Minute)); got != 0 {
		t.Errorf("got %v; want 0", got)
	}
}
