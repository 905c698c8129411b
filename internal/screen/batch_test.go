package screen

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// failures returns an attempt of each task, each with an error of its own.
func failures(tasks int, attempt int32) (events []notifier.Event) {
	for i := range tasks {
		ev := because(fmt.Sprintf("error %d.%d", attempt, i), at(float64(attempt), fmt.Sprint("doc-", i), failed))
		ev.Attempt = attempt
		events = append(events, ev)
	}
	return events
}

// It counts the allocations of the process, so it is not parallel.
func TestTable_with_a_filter_takes_linear_work(t *testing.T) {
	allocations := func(tasks int) float64 {
		s := onTerminal(80, 24, Options{Only: []notifier.Status{view.Failing}}, failures(tasks, 1)...)
		return testing.AllocsPerRun(1, func() { s.fitted(80, 24, epoch) })
	}
	if few, many := allocations(50), allocations(500); many > 15*few {
		t.Errorf("got %v allocations for 50 tasks, and %v for 500; want about ten times as many", few, many)
	}
}

func TestTable_caches_the_causes_of_only_the_recent_errors(t *testing.T) {
	t.Parallel()
	const tasks = 30
	s := onTerminal(120, 24, Options{})
	for attempt := int32(1); attempt < 10; attempt++ {
		err := s.Draw(failures(tasks, attempt)...)
		if table := strings.Join(s.drawn, "\n"); err != nil || !strings.Contains(table, fmt.Sprintf("error %d.", attempt)) {
			t.Fatalf("got %v and\n%s\nwant the errors of attempt %d", err, table, attempt)
		}
		if cached := len(s.causes); cached < tasks || cached > 3*tasks {
			t.Fatalf("got %d cached causes for %d tasks", cached, tasks)
		}
	}
}

// No attempt follows the end of a workflow, which publishes no final event for the tasks that it leaves behind.
func TestTasks_of_an_ended_workflow_are_not_shown_as_retrying(t *testing.T) {
	t.Parallel()
	for tasks, retry := range map[int]string{1: "next attempt", 30: "30 retrying"} {
		events := []notifier.Event{at(0, "", running)}
		for _, ev := range failures(tasks, 1) {
			ev.NextAttempt = time.Now().Add(time.Minute)
			events = append(events, ev)
		}
		table := func() string { return strings.Join(onTerminal(120, 24, Options{}, events...).drawn, "\n") }
		if got := table(); !strings.Contains(got, retry) {
			t.Errorf("got\n%s\nwant %q while the workflow runs", got, retry)
		}
		events = append(events, final(at(2, "", failed)))
		if got := table(); strings.Contains(got, retry) {
			t.Errorf("got\n%s\nwant no %q after its end", got, retry)
		}
	}
}
