package screen

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

func TestFilter_selects_the_statuses_that_only_screens_have(t *testing.T) {
	t.Parallel()
	fails := func(attempt int32) notifier.Event {
		return notifier.Event{TaskID: "charge", Call: 1, Attempt: attempt, Status: notifier.StatusFailed, Reason: "card declined"}
	}
	histories := map[notifier.Status][]notifier.Event{
		view.Failing:           {fails(1), fails(2), fails(3)},
		view.Terminated:        {{Status: notifier.StatusFailed, Reason: "terminated: wrong input", Final: true}},
		view.Unknown:           {{TaskID: "charge", Call: 1, Attempt: 1, Status: notifier.StatusRunning, Reason: reason.Unknown + "no worker"}},
		notifier.StatusSuccess: {{Status: notifier.StatusSuccess, Final: true}},
	}
	for only := range histories {
		s := New(io.Discard, Options{Only: []notifier.Status{only}})
		var all []*notifier.Summary
		for status, events := range histories {
			var passes bool
			for _, ev := range slices.Insert(slices.Clone(events), 0, notifier.Event{Status: notifier.StatusRunning}) {
				ev.Kind, ev.WorkflowID, ev.RunID, ev.Time = notifier.KindStatus, string(status), "run", time.Now()
				passes = s.Passes(ev)
			}
			if passes != (status == only) {
				t.Errorf("with the filter %s, the last event of a workflow that is %s passes: %v", only, status, passes)
			}
			all = append(all, s.board.workflow(string(status)).Summary())
		}

		s.SetWorkflows(all)
		if rows := s.workflowTable(10, time.Now()).rows; len(rows) != 2 || rows[1].status != only {
			t.Errorf("with the filter %s, got the rows %+v; want the titles and that workflow", only, rows)
		}
		if rows := s.taskRows(); len(rows) == 0 || slices.ContainsFunc(rows, func(r taskRow) bool { return r.workflow.ID != string(only) }) {
			t.Errorf("with the filter %s, got %d rows of tasks; want only those of that workflow", only, len(rows))
		}
	}
}
