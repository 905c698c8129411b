package notifier

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

var runStart = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

func second(n int) time.Time { return runStart.Add(time.Duration(n) * time.Second) }

// ownAt returns a status of the workflow itself, some seconds after its start.
func ownAt(at int, s Status, reason string) Event {
	return Event{Kind: KindStatus, WorkflowID: "order-17", RunID: "run-1", Status: s, Reason: reason, Final: s.Terminal(), Time: second(at)}
}

// chargeAt returns a status of an attempt of the task charge. Attempt 0 stands for the workflow's code.
func chargeAt(at int, attempt int32, s Status, reason string) Event {
	ev := ownAt(at, s, reason)
	ev.TaskID, ev.ActivityType, ev.Call, ev.Attempt = "charge", "ChargeCard", 1, attempt
	ev.Final = attempt == 0 && s.Terminal()
	return ev
}

func changed(ev Event, change func(*Event)) Event {
	change(&ev)
	return ev
}

func fromTemporal(ev Event) Event { return changed(ev, func(ev *Event) { ev.Origin = OriginSource }) }

func progressAt(at int, attempt int32, data string) Event {
	return changed(chargeAt(at, attempt, StatusRunning, ""), func(ev *Event) { ev.Kind, ev.Data = KindProgress, []byte(data) })
}

func fold(events ...Event) *Workflow {
	w := new(Workflow)
	for _, ev := range events {
		w.Apply(ev)
	}
	return w
}

func failuresOf(task *Task) (texts []string) {
	for _, attempt := range task.EarlierFailures() {
		texts = append(texts, attempt.Describe())
	}
	return texts
}

var retried = []Event{
	ownAt(0, StatusRunning, ""),
	chargeAt(0, 0, StatusPending, ""),
	chargeAt(1, 1, StatusRunning, ""),
	chargeAt(31, 1, StatusFailed, "context_length_exceeded"),
	chargeAt(33, 2, StatusRunning, ""),
	chargeAt(35, 2, StatusSuccess, ""),
	chargeAt(36, 0, StatusSuccess, ""),
	ownAt(37, StatusSuccess, ""),
}

func TestWorkflow_keeps_why_earlier_attempts_failed(t *testing.T) {
	t.Parallel()
	w := fold(retried...)
	task := w.Tasks[0]
	if got, want := failuresOf(task), []string{"attempt 1 failed after 30s: context_length_exceeded"}; !slices.Equal(got, want) {
		t.Errorf("got %q; want %q", got, want)
	}
	ran, waited := task.Times(w.Until(second(99)))
	if task.Status != StatusSuccess || task.Try != 2 || ran != 32*time.Second || waited != 0 || w.Elapsed(second(99)) != 37*time.Second {
		t.Errorf("got %s in try %d, ran %v, waited %v, of %v; want SUCCESS in try 2, 32s, 0s, of 37s",
			task.Status, task.Try, ran, waited, w.Elapsed(second(99)))
	}
}

// Workflow code and each attempt may publish from another process.
func TestWorkflow_is_the_same_in_any_order_of_arrival(t *testing.T) {
	t.Parallel()
	want := fold(retried...)
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		events := append(slices.Clone(retried), retried[random.IntN(len(retried))])
		random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
		got := fold(events...)
		sameTask := got.Tasks[0].Status == StatusSuccess && got.Tasks[0].Try == 2 && got.Tasks[0].Reason == ""
		if !got.Ended() || !sameTask || !reflect.DeepEqual(got.Tasks[0].Attempts(), want.Tasks[0].Attempts()) {
			t.Fatalf("got %+v\nwant %+v\nfrom %+v", got.Tasks[0].Attempts(), want.Tasks[0].Attempts(), events)
		}
	}
}

func TestTask_Attempts_count_as_the_code_of_the_activity_does(t *testing.T) {
	t.Parallel()
	running := chargeAt(0, 1, StatusRunning, "")
	sameTry := func(ev Event) Event { return changed(ev, func(ev *Event) { ev.Try = 1 }) }
	for name, test := range map[string]struct {
		events []Event
		want   string
	}{
		"one without an end has timed out": {
			[]Event{running, chargeAt(9, 2, StatusRunning, "")},
			"1 TIMED_OUT 9s, 2 RUNNING 0s",
		},
		"one whose result came too late has timed out": {
			[]Event{running, chargeAt(9, 2, StatusRunning, ""), chargeAt(12, 1, StatusSuccess, "")},
			"1 TIMED_OUT 9s, 2 RUNNING 0s",
		},
		"the last one ends as its task does": {
			[]Event{running, chargeAt(5, 0, StatusTimedOut, "start to close")},
			"1 TIMED_OUT 5s",
		},
		"one that only waited does not count": {
			[]Event{chargeAt(0, 1, StatusPaused, "redis"), sameTry(chargeAt(4, 2, StatusRunning, "")), sameTry(chargeAt(6, 2, StatusSuccess, ""))},
			"1 SUCCESS 2s",
		},
		"nor if Temporal tells of it": {
			[]Event{chargeAt(0, 1, StatusPaused, "redis"), fromTemporal(chargeAt(4, 3, StatusRunning, ""))},
			"1 RUNNING 0s",
		},
		"one that outlives its workflow is cancelled": {
			[]Event{running, ownAt(3, StatusFailed, "terminated")},
			"1 CANCELED 0s",
		},
	} {
		var got []string
		for _, a := range fold(test.events...).Tasks[0].Attempts() {
			got = append(got, fmt.Sprint(a.Try, " ", a.Status, " ", a.Ran()))
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s: got %q; want %q", name, got, test.want)
		}
	}
}

func TestWorkflow_shows_no_active_task_after_its_end(t *testing.T) {
	t.Parallel()
	w := fold(chargeAt(0, 1, StatusRunning, ""), ownAt(3, StatusFailed, "terminated"))
	task := w.Tasks[0]
	if ran, _ := task.Times(w.Until(second(99))); task.Status != StatusCanceled || ran != 3*time.Second {
		t.Errorf("got %s after %v; want CANCELED after 3s", task.Status, ran)
	}
	w.Apply(chargeAt(4, 1, StatusSuccess, ""))
	if task.Status != StatusSuccess || task.Reason != "" {
		t.Errorf("got %s %q; want the end that its worker has published", task.Status, task.Reason)
	}
}

// After an outage, the worker's buffer follows what Temporal has told meanwhile.
func TestWorkflow_takes_the_last_progress_of_the_attempt_that_has_succeeded(t *testing.T) {
	t.Parallel()
	final, late, ofFailed := chargeAt(5, 0, StatusSuccess, ""), progressAt(4, 2, `{"done":9,"total":9}`), progressAt(1, 1, `{"done":3,"total":9}`)
	task := fold(progressAt(3, 2, `{"done":0,"total":9}`), final, late, ofFailed).Tasks[0]
	if task.Status != StatusSuccess || !task.Final || task.Note().Text != "9 of 9" {
		t.Errorf("got %s, %q; want a final SUCCESS, 9 of 9", task.Status, task.Note().Text)
	}
}

func TestWorkflow_ignores_progress_of_an_attempt_that_is_over(t *testing.T) {
	t.Parallel()
	w := fold(chargeAt(0, 1, StatusRunning, ""), fromTemporal(chargeAt(5, 1, StatusFailed, "declined")))
	for _, ev := range []Event{progressAt(2, 1, `{"done":1}`), chargeAt(5, 1, StatusFailed, "declined")} {
		if _, changed := w.Apply(ev); changed {
			t.Errorf("%+v changed the task to %+v", ev, w.Tasks[0].State)
		}
	}
	w.Apply(changed(chargeAt(6, 3, StatusRunning, ""), func(ev *Event) { ev.Try = 2 }))
	if _, changed := w.Apply(progressAt(3, 1, `{"done":2}`)); changed {
		t.Error("progress of the first attempt was taken for the second")
	}
	task, _ := w.Apply(progressAt(7, 3, `{"done":1,"of":5}`)) // earlier versions publish it without the try
	if task.Note().Text != "1 of 5" || task.Try != 2 {
		t.Errorf("got %q in try %d; want 1 of 5 in try 2", task.Note().Text, task.Try)
	}
}

func TestWorkflow_counts_calls_with_one_name_as_one_task(t *testing.T) {
	t.Parallel()
	next := changed(chargeAt(2, 1, StatusRunning, ""), func(ev *Event) { ev.Call, ev.ActivityType = 2, "Wait" })
	s := fold(ownAt(0, StatusRunning, ""), chargeAt(1, 0, StatusSuccess, ""), next).Summary()
	if s.Tasks != 1 || s.TasksDone != 0 || s.TaskState.Status != StatusRunning {
		t.Errorf("got %d tasks, %d done, %s; want one that runs", s.Tasks, s.TasksDone, s.TaskState.Status)
	}
}

func TestWorkflow_takes_an_event_without_a_run_id_for_the_present_run(t *testing.T) {
	t.Parallel()
	mail := Event{Kind: KindStatus, WorkflowID: "order-17", TaskID: "mail", Status: StatusRunning, Time: second(2)}
	s := fold(ownAt(0, StatusRunning, ""), chargeAt(1, 1, StatusRunning, ""), mail, fromTemporal(ownAt(9, StatusRunning, ""))).Summary()
	if s.RunID != "run-1" || s.Tasks != 2 || s.Task != "charge" {
		t.Errorf("got run %q with %d tasks, and %q; want run-1 with 2, and charge", s.RunID, s.Tasks, s.Task)
	}
}

func TestWorkflow_is_the_newest_run(t *testing.T) {
	t.Parallel()
	reset := changed(chargeAt(2, 1, StatusRunning, ""), func(ev *Event) { ev.RunID = "run-2" }) // it has no status of its own
	late := changed(ownAt(180, StatusSuccess, ""), func(ev *Event) { ev.EarlierRun = true })
	w := fold(chargeAt(0, 0, StatusFailed, "declined"), ownAt(1, StatusFailed, "declined"), reset, late)
	if w.RunID != "run-2" || w.Status != StatusRunning || len(w.Tasks) != 1 || len(failuresOf(w.Tasks[0])) != 0 {
		t.Errorf("got %+v; want run-2, which runs", w)
	}
}

func TestWorkflow_keeps_a_wait_when_its_holder_changes(t *testing.T) {
	t.Parallel()
	waitsFor := func(at int, holder string) Event {
		return changed(chargeAt(at, 1, StatusWaiting, "lock"), func(ev *Event) { ev.Wait = &Wait{Lock: "a", WorkflowID: holder} })
	}
	w := fold(waitsFor(0, "order-1"))
	task, changed := w.Apply(waitsFor(50, "order-2"))
	w.Apply(fromTemporal(chargeAt(0, 1, StatusRunning, ""))) // Temporal knows nothing of locks
	if !changed || task.Note().WorkflowID != "order-2" || !task.Since.Equal(second(0)) || len(task.Attempts()[0].Spans) != 1 {
		t.Errorf("got %+v, changed: %v; want one wait since the start, now for order-2", task, changed)
	}
}
