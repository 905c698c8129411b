package screen

import (
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
)

func TestLines_end_the_open_tasks_of_a_workflow(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	s := New(&out, Options{})
	s.Past(at(0, "upload", running))
	testinfra.Must(t, s.Draw(final(at(1, "", failed))))
	if first, _, _ := strings.Cut(out.String(), "\n"); !strings.Contains(first, "CANCELED  upload") {
		t.Errorf("got\n%swant the end of the task first", &out)
	}
}

func TestLines_of_a_snapshot_have_the_times_of_their_events(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	newer := with(at(50, "", running), func(ev *notifier.Event) { ev.Snapshot = true })
	older := with(at(10, "", running), func(ev *notifier.Event) { ev.Snapshot, ev.WorkflowID = true, "older" })
	testinfra.Must(t, New(&out, Options{All: true, Many: true}).Draw(newer, older))
	if !strings.Contains(out.String(), ":10.000 RUNNING   workflow older") {
		t.Errorf("got\n%swant the second 10 for the older workflow", &out)
	}
}

func TestScreen_shows_the_details_of_a_workflow(t *testing.T) {
	t.Parallel()
	inspection := view.Inspection{Run: at(0, "", running), Details: "waiting for \x1b[2Japproval"}
	for name, s := range map[string]*Screen{"table": onTerminal(80, 24, Options{}), "lines": New(nil, Options{})} {
		var out strings.Builder
		s.out = &out
		s.Past(at(0, "", running))
		testinfra.Must(t, s.Inspected("w", inspection))
		testinfra.Must(t, s.Inspected("w", inspection))
		if got := out.String(); strings.Count(got, "approval") != 1 || strings.Contains(got, "\x1b[2Japproval") {
			t.Errorf("%s: got %q; want the details once, without their control character", name, got)
		}
	}
}
