package notifier

import (
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
)

func TestTask_shows_what_matters_most_of_its_calls(t *testing.T) {
	t.Parallel()
	alone := func(call int64, attempt int32, s Status) Event {
		return changed(chargeAt(int(call), attempt, s, ""), func(ev *Event) { ev.Call = call })
	}
	in := func(round, end, call int64, s Status) Event {
		return changed(alone(call, 0, s), func(ev *Event) { ev.Round, ev.RoundEnd = round, end })
	}
	failed, succeeded := in(1, 0, 1, StatusFailed), in(1, 2, 2, StatusSuccess)
	abandoned := changed(in(1, 2, 1, StatusCanceled), func(ev *Event) { ev.Reason = reason.WorkflowEnded })
	for name, test := range map[string]struct {
		events []Event
		want   Status
	}{
		"a failure, and then a success": {[]Event{failed, succeeded}, StatusFailed},
		"a success, and then a failure": {[]Event{in(1, 0, 2, StatusSuccess), in(1, 2, 1, StatusTimedOut)}, StatusTimedOut},
		"two failures":                  {[]Event{in(1, 0, 2, StatusTimedOut), in(1, 2, 1, StatusFailed)}, StatusTimedOut},
		"a further round":               {[]Event{failed, succeeded, in(3, 0, 3, StatusSuccess), in(3, 4, 4, StatusSuccess)}, StatusSuccess},
		"a further round that runs":     {[]Event{failed, succeeded, alone(3, 1, StatusRunning)}, StatusRunning},
		"a further call of the round":   {[]Event{failed, in(1, 0, 2, StatusSuccess), alone(3, 1, StatusRunning)}, StatusFailed},
		"a round whose end was lost":    {[]Event{failed, alone(2, 1, StatusRunning), in(3, 3, 3, StatusSuccess)}, StatusSuccess},
		"an open call":                  {[]Event{alone(1, 1, StatusRunning), in(1, 0, 2, StatusSuccess)}, StatusRunning},
		"an open call, and the end":     {[]Event{alone(1, 1, StatusRunning), in(1, 0, 2, StatusSuccess), ownAt(9, StatusFailed, "")}, StatusCanceled},
		"a call that the end canceled":  {[]Event{in(1, 0, 2, StatusSuccess), abandoned}, StatusCanceled},
		"a late event":                  {[]Event{in(1, 0, 1, StatusSuccess), succeeded, alone(1, 1, StatusRunning)}, StatusSuccess},
		"a retry that succeeds":         {[]Event{alone(1, 1, StatusFailed), in(1, 0, 2, StatusSuccess), in(1, 2, 1, StatusSuccess)}, StatusSuccess},
		"one call after another":        {[]Event{alone(1, 0, StatusFailed), alone(2, 0, StatusSuccess)}, StatusSuccess},
		"a retry on a worker of 1.0":    {[]Event{in(1, 0, 1, StatusPending), alone(1, 0, StatusFailed), alone(2, 0, StatusSuccess)}, StatusSuccess},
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
