package web

import (
	"context"
	"maps"
	"net/http"
	"runtime"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

func TestWorkflows_shows_running_workflows_and_why_they_wait(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	waiting := task("charge", notifier.StatusWaiting)
	waiting.Reason = "lock"
	f.publish("ended", running, task("mail", notifier.StatusSuccess), success)
	f.publish("waiting", running, task("mail", notifier.StatusSuccess), task("ship", notifier.StatusRunning), waiting)
	var answer struct{ Workflows []summary }
	testinfra.Eventually(t, "both workflows are listed", func() bool { // the index is written after the log
		f.get("/workflows", &answer)
		return len(answer.Workflows) >= 2
	})
	first, second := answer.Workflows[0], answer.Workflows[1]
	if first.WorkflowID != "waiting" || first.Ended || first.Tasks != 3 || first.TasksEnded != 1 ||
		first.Current == nil || first.Current.Reason != "lock" {
		t.Errorf("got %+v; want the waiting workflow", first)
	}
	if second.WorkflowID != "ended" || !second.Ended || second.Status != notifier.StatusSuccess || second.Current != nil {
		t.Errorf("got %+v; want the ended workflow", second)
	}

	var state workflowState
	status := f.get("/workflows/waiting", &state)
	if status != http.StatusOK || state.Status != notifier.StatusRunning || len(state.Events) != 3 {
		t.Errorf("got %d %+v; want the running workflow with 3 events", status, state)
	}
}

// sourceFunc is a status source.
type sourceFunc func(workflowID string) []notifier.Event

func (f sourceFunc) States(_ context.Context, workflowID string) ([]notifier.Event, error) {
	return f(workflowID), nil
}

func TestWorkflows_asks_the_status_source_about_quiet_workflows(t *testing.T) {
	t.Parallel()
	f := start(t, Options{StatusSource: sourceFunc(func(id string) []notifier.Event {
		if id == "runs" {
			return []notifier.Event{{RunID: "r", Status: notifier.StatusRunning, Time: time.Now()}}
		}
		return []notifier.Event{{RunID: "r", Status: notifier.StatusFailed, Reason: "terminated", Final: true, Time: time.Now()}}
	})})
	for _, id := range []string{"runs", "terminated"} {
		f.publish(id, notifier.Event{Status: notifier.StatusRunning, Time: time.Now().Add(-time.Minute)})
	}
	f.publish("new", running)
	got := make(map[string]notifier.Status)
	want := map[string]notifier.Status{"runs": notifier.StatusRunning, "terminated": notifier.StatusFailed, "new": notifier.StatusRunning}
	deadline := time.Now().Add(30 * time.Second)
	for !maps.Equal(got, want) && time.Now().Before(deadline) {
		var answer struct{ Workflows []summary }
		f.get("/workflows", &answer)
		for _, sum := range answer.Workflows {
			got[sum.WorkflowID] = sum.Status
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v; want %v", got, want)
	}
}

func TestWorkflow_lists_the_state_of_a_task_after_its_other_calls(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", running,
		notifier.Event{TaskID: "Sync", ActivityType: "Sync", Call: 1, Round: 1, Status: notifier.StatusFailed, Final: true},
		notifier.Event{TaskID: "Sync", ActivityType: "Sync", Call: 2, Attempt: 1, Status: notifier.StatusRunning})
	for _, ofWorkflow := range []notifier.Event{running, success} {
		f.publish("w", ofWorkflow)
		var state workflowState
		f.get("/workflow?id=w", &state)
		if len(state.Events) != 2 || state.Events[1].Status != notifier.StatusFailed {
			t.Errorf("%s: got %+v; want two calls, the failed one last", ofWorkflow.Status, state.Events)
		}
	}
}

// Allocations stand in for time. It is not parallel: it counts those of the whole process.
func TestWorkflow_ends_open_tasks_in_linear_time(t *testing.T) {
	const calls = 1000
	f := start(t, Options{})
	var events []notifier.Event
	for call := range int64(calls) {
		events = append(events, notifier.Event{TaskID: "Sync", ActivityType: "Sync", Call: call + 1, Status: notifier.StatusPending})
	}
	f.publish("w", append(events, success)...)

	var state workflowState
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f.get("/workflow?id=w", &state)
	runtime.ReadMemStats(&after)
	if perCall := (after.Mallocs - before.Mallocs) / calls; len(state.Events) != calls || perCall > 400 {
		t.Errorf("got %d events, and %d allocations for each; want %d, and at most 400", len(state.Events), perCall, calls)
	}
}
