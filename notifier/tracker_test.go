package notifier

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTracker_detects_repeated_events(t *testing.T) {
	t.Parallel()
	from := func(source string, number int64, ev Event) *entry {
		return &entry{Event: ev, Source: source, Number: number}
	}
	running, done := status("w", "a", 1, StatusRunning), status("w", "a", 1, StatusSuccess)
	canceling := running
	canceling.Reason = "cancellation requested"
	tr := newTracker(new(view))
	for _, step := range []struct {
		why      string
		entry    *entry
		isNew    bool
		previous Status
	}{
		{why: "the first event", entry: from("A", 1, running), isNew: true},
		{why: "appended twice", entry: from("A", 1, running)},
		{why: "the same state from another publisher", entry: from("B", 7, running)},
		{why: "another reason", entry: from("B", 8, canceling), isNew: true, previous: StatusRunning},
		{why: "progress", entry: from("A", 2, progress("w", "a")), isNew: true},
		{why: "equal progress", entry: from("A", 3, progress("w", "a")), isNew: true},
		{why: "progress that was appended twice", entry: from("A", 2, progress("w", "a"))},
		{why: "the end", entry: from("A", 4, done), isNew: true, previous: StatusRunning},
		{why: "a late status, which is no transition", entry: from("C", 1, running), isNew: true},
		{why: "the current state again", entry: from("C", 2, done)},
		{why: "a gap", entry: from("", 0, Event{Kind: KindGap}), isNew: true},
		{why: "another gap", entry: from("", 0, Event{Kind: KindGap}), isNew: true},
		{why: "a late append of an old event", entry: from("A", 1, status("w", "b", 1, StatusRunning))},
	} {
		isNew := tr.add(step.entry)
		if isNew != step.isNew || step.entry.Previous != step.previous {
			t.Errorf("%s: got new: %v, previous %q; want %v, %q", step.why, isNew, step.entry.Previous, step.isNew, step.previous)
		}
	}
}

func TestTracker_keeps_the_progress_of_the_last_attempt(t *testing.T) {
	t.Parallel()
	tr := newTracker(new(view))
	tr.add(&entry{Event: status("w", "a", 2, StatusRunning)})
	late := progress("w", "a") // of the first attempt, whose worker Temporal has given up
	present := late
	present.Attempt = 2
	tr.add(&entry{Event: present})
	tr.add(&entry{Event: late})
	if states := tr.snapshot(""); len(states) != 2 {
		t.Errorf("got %+v; want the status and the progress of the second attempt", states)
	}
}

// An append whose answer was lost was executed again after many others.
func TestStates_has_a_task_whose_first_event_was_appended_again(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	mustPublish(t, p, status("w", "a", 1, StatusRunning))
	for range newestForStates {
		mustPublish(t, p, progress("w", "b"))
	}
	mustFlush(t, p)
	k := eventKeys(t, "w")
	client.Incr(t.Context(), k.Seq)
	client.RPush(t.Context(), k.Log, client.LIndex(t.Context(), k.Log, 0).Val())
	if states, err := h.States(t.Context(), "w"); err != nil || len(states) != 1 || states[0].TaskID != "a" {
		t.Errorf("got %+v, %v; want the status of a", states, err)
	}
}

// A log may have thousands of tasks, each with 16 KiB of data.
func TestReader_keeps_no_data_of_past_events(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	running, half := status("w", "a", 1, StatusRunning), progress("w", "a")
	running.Data, half.Data = json.RawMessage(`"large"`), json.RawMessage(`"large"`)
	mustPublish(t, p, running)
	mustFlush(t, p)
	s := mustSubscribe(t, h, "w")
	other := running
	other.TaskID = "b"
	mustPublish(t, p, half, other)
	receive(t, s, 3)
	h.Close()
	kept := s.reader.tracker.snapshot("")
	if len(kept) != 2 {
		t.Errorf("the reader keeps %+v; want the statuses of both tasks", kept)
	}
	for _, ev := range kept {
		if ev.Data != nil {
			t.Errorf("the reader keeps %+v", ev)
		}
	}
}

func TestTracker_takes_a_new_holder_for_a_new_state(t *testing.T) {
	t.Parallel()
	waitsFor := func(holder string) *entry {
		wait := &Wait{Lock: "a", WorkflowID: holder}
		return &entry{Kind: KindStatus, TaskID: "charge", Attempt: 1, Status: StatusWaiting, Reason: "lock", Wait: wait}
	}
	tracker := newTracker(&view{})
	tracker.add(waitsFor("order-1"))
	if !tracker.add(waitsFor("order-2")) {
		t.Error("another holder was left out as a repeat")
	}
	if tracker.add(waitsFor("order-2")) {
		t.Error("the same holder was delivered twice")
	}
}

// The host of the first run has a fast clock.
func TestEarlierRun_follows_the_log_for_the_own_runs_of_a_program(t *testing.T) {
	t.Parallel()
	of := func(run string, ev Event) Event {
		ev.RunID = run
		if run == "1" {
			ev.Time = time.Now().Add(3 * time.Minute)
		}
		ev.Started = cmp.Or(ev.Time, time.Now())
		return ev
	}
	long := make([]Event, 40) // longer than the log
	for i := range long {
		long[i] = of("2", progress("w", "a"))
	}
	for name, events := range map[string][]Event{
		"another run": {
			of("1", final("w", "", StatusSuccess)),
			of("2", status("w", "", 0, StatusPending)),
		},
		"its end came late": {
			of("1", status("w", "", 0, StatusRunning)),
			of("2", status("w", "", 0, StatusPending)),
			of("1", final("w", "", StatusSuccess)),
		},
		"a task goes on": slices.Concat(
			[]Event{of("1", status("w", "a", 1, StatusRunning)), of("2", status("w", "", 0, StatusRunning))},
			long,
			[]Event{of("1", status("w", "a", 1, StatusSuccess))},
		),
		"a reset publishes a task": {
			of("1", status("w", "", 0, StatusRunning)),
			of("1", final("w", "", StatusFailed)),
			of("2", status("w", "a", 1, StatusRunning)),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, client := embedded(t)
			p := openPublisher(t, client, PublisherOptions{LogLength: 16})
			h := openHub(t, client, SubscriberOptions{})
			live := mustSubscribe(t, h, "w")
			for _, ev := range events {
				mustPublish(t, p, ev)
				mustFlush(t, p)
			}
			check := func(what string, ev Event) {
				t.Helper()
				if ev.EarlierRun != (ev.RunID == "1") {
					t.Errorf("%s: got EarlierRun: %v for %s of run %s", what, ev.EarlierRun, ev.Status, ev.RunID)
				}
			}
			begun := false
			for range events {
				ev := nextOf(t, live)
				if ev.RunID == "2" {
					begun = true
				}
				if begun { // else the other run may or may not be known
					check("live", ev)
				}
			}
			compare := func(what string) {
				t.Helper()
				states, err := h.States(t.Context(), "w")
				if err != nil || len(states) < 2 {
					t.Fatalf("%s: got the states %v, %v", what, states, err)
				}
				snapshot, replay := mustSubscribe(t, h, "w"), mustSubscribe(t, h, "w", FromStart())
				for _, ev := range states {
					check(what+", States", ev)
					check(what+", snapshot", nextOf(t, snapshot))
				}
				for range min(len(events), 16) {
					check(what+", replay", nextOf(t, replay))
				}
			}
			compare("the snapshot")
			if len(events) > 16 {
				return
			}
			k := eventKeys(t, "w")
			for field := range client.HGetAll(t.Context(), k.Details).Val() {
				if strings.HasPrefix(field, runField) {
					client.HDel(t.Context(), k.Details, field)
				}
			}
			compare("without the fields that earlier versions do not write")
		})
	}
}
