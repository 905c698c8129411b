package screen

import (
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// The viewer has come after Redis was emptied, and so has got no gap.
func TestRanCell_marks_a_running_task_whose_first_events_are_gone(t *testing.T) {
	t.Parallel()
	now := time.Now()
	progress := notifier.Event{ID: 1, Kind: notifier.KindProgress, Call: 1, Attempt: 1, Time: now}
	running := notifier.Event{ID: 1, Kind: notifier.KindStatus, Status: notifier.StatusRunning, Call: 1, Attempt: 2, Time: now}
	fromSource := notifier.Event{Kind: notifier.KindStatus, Status: notifier.StatusRunning, Origin: notifier.OriginSource, Started: now}
	for _, events := range [][]notifier.Event{{running}, {progress, fromSource}} {
		var w notifier.Workflow
		for _, ev := range events {
			w.Apply(ev)
		}
		if got := ranCell(taskRow{workflow: &w, task: w.Tasks[0]}, now.Add(3*time.Second)); got != ">3s" {
			t.Errorf("after %s: got %q; want >3s", events[0].Kind, got)
		}
	}
}
