package web

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// inRun returns the events with a run id.
func inRun(runID string, events ...notifier.Event) []notifier.Event {
	for i := range events {
		events[i].RunID = runID
	}
	return events
}

func charge(attempt int32, status notifier.Status) notifier.Event {
	return notifier.Event{TaskID: "charge", Call: 1, Attempt: attempt, Status: status, Final: attempt == 0}
}

// otherTasks returns the results of n attempts of further tasks.
func otherTasks(n int) (events []notifier.Event) {
	for i := range n {
		events = append(events, notifier.Event{TaskID: fmt.Sprint("other-", i), Call: int64(2 + i), Attempt: 1, Status: notifier.StatusSuccess})
	}
	return events
}

// untilEnd reads a stream as watch.js does, and returns the events of the tasks whose names have the prefix.
func untilEnd(t *testing.T, events <-chan received, prefix string) (texts []string) {
	t.Helper()
	for {
		select {
		case got := <-events:
			if got.text == " SUCCESS" {
				return texts
			}
			if strings.HasPrefix(got.text, prefix) {
				texts = append(texts, got.text)
			}
		case <-time.After(30 * time.Second):
			t.Fatalf("did not get the workflow's end, after %q", texts)
		}
	}
}

func TestStream_that_resumes_ends_an_open_task_however_much_it_has_missed(t *testing.T) {
	t.Parallel()
	const logLength = 64
	result := []notifier.Event{charge(1, notifier.StatusSuccess), charge(0, notifier.StatusSuccess)}
	for name, test := range map[string]struct {
		before, after []notifier.Event // around the events of the other tasks
		run           string           // of those tasks
		fromLog       []string
		afterGap      string
	}{
		"it is retried": {
			before: []notifier.Event{charge(1, notifier.StatusFailed), charge(2, notifier.StatusRunning), charge(0, notifier.StatusSuccess)},
			after:  []notifier.Event{success}, fromLog: []string{"charge FAILED", "charge RUNNING", "charge SUCCESS"}, afterGap: "charge SUCCESS",
		},
		"the run continues as new": {
			before: slices.Concat(result, inRun("next", running)), run: "next", after: inRun("next", success),
			fromLog: []string{"charge SUCCESS"}, afterGap: "charge SUCCESS",
		},
		"its result arrives in the next run": {
			before: inRun("next", running), run: "next", after: slices.Concat(result, inRun("next", success)),
			fromLog: []string{"charge SUCCESS"}, afterGap: "charge SUCCESS",
		},
		"its result never arrives": {
			before: inRun("next", running), run: "next", after: inRun("next", success),
			fromLog: []string{"charge UNKNOWN"}, afterGap: "charge UNKNOWN",
		},
		"the others outlive the workflow": {before: []notifier.Event{success}, fromLog: []string{"charge CANCELED"}, afterGap: "charge CANCELED"},
	} {
		for _, others := range []int{logLength / 2, 2 * logLength} {
			t.Run(fmt.Sprint(name, "/", others), func(t *testing.T) {
				t.Parallel()
				f := startWithLog(t, Options{}, logLength)
				f.publish("w", running, charge(1, notifier.StatusRunning))
				events, disconnect := f.follow(streamRequest{workflow: "w"})
				last := expect(t, events, " RUNNING", "charge RUNNING")
				disconnect()
				f.publish("w", slices.Concat(test.before, inRun(test.run, otherTasks(others)...), test.after)...)

				events, _ = f.follow(streamRequest{workflow: "w", lastEventID: last})
				got := untilEnd(t, events, "charge")
				if others < logLength && !slices.Equal(got, test.fromLog) {
					t.Errorf("got %q; want %q", got, test.fromLog)
				}
				if others > logLength && (len(got) == 0 || got[len(got)-1] != test.afterGap) {
					t.Errorf("got %q; want %q last", got, test.afterGap)
				}
			})
		}
	}
}

func TestStream_that_resumes_ends_a_task_whose_start_has_left_the_log(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", running, charge(1, notifier.StatusRunning))
	f.publish("w", append(otherTasks(30), task("last", notifier.StatusRunning))...)
	events, disconnect := f.follow(streamRequest{workflow: "w"})
	var last received
	for last.text != "last RUNNING" {
		last = <-events
	}
	disconnect()
	f.publish("w", slices.Concat([]notifier.Event{charge(0, notifier.StatusSuccess)}, inRun("next", running, success))...)

	events, _ = f.follow(streamRequest{workflow: "w", lastEventID: last.id})
	if got := untilEnd(t, events, "charge"); !slices.Equal(got, []string{"charge SUCCESS"}) {
		t.Errorf("got %q; want the result", got)
	}
}

func TestStream_that_resumes_after_a_gap_leaves_out_runs_that_its_client_never_saw(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", append(inRun("old", running, charge(0, notifier.StatusFailed)), running)...)
	events, disconnect := f.follow(streamRequest{workflow: "w"})
	last := expect(t, events, " RUNNING")
	disconnect()
	f.publish("w", append(otherTasks(30), success)...)

	events, _ = f.follow(streamRequest{workflow: "w", lastEventID: last})
	if got := untilEnd(t, events, "charge"); len(got) > 0 {
		t.Errorf("got %q; want nothing of the old run", got)
	}
}

func TestStream_that_resumes_ends_an_open_task_after_Redis_has_lost_the_log(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", slices.Concat([]notifier.Event{charge(0, notifier.StatusSuccess)}, inRun("next", running, success))...)
	events, _ := f.follow(streamRequest{workflow: "w", lastEventID: "lost:2"})
	if got := untilEnd(t, events, "charge"); !slices.Equal(got, []string{"charge SUCCESS"}) {
		t.Errorf("got %q; want the result", got)
	}
}

func TestStream_has_all_tasks_that_outlive_their_workflow(t *testing.T) {
	t.Parallel()
	const logLength = 64
	for _, others := range []int{logLength / 2, 2 * logLength} {
		f := startWithLog(t, Options{}, logLength)
		f.publish("w", slices.Concat([]notifier.Event{running, success}, otherTasks(others))...)
		events, _ := f.follow(streamRequest{workflow: "w"})
		got := untilEnd(t, events, "other-")
		if n := len(slices.Compact(slices.Sorted(slices.Values(got)))); n != others {
			t.Errorf("got %d of %d tasks before the end", n, others)
		}
	}
}
