package screen

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

var epoch = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

// at returns an event that happened some seconds after epoch.
func at(seconds float64, task string, status notifier.Status) notifier.Event {
	ev := notifier.Event{
		Kind: notifier.KindStatus, WorkflowID: "w", RunID: "r", TaskID: task, Status: status,
		Time: epoch.Add(time.Duration(seconds * float64(time.Second))),
	}
	if task != "" && status != notifier.StatusPending {
		ev.Attempt = 1
	}
	return ev
}

func with(ev notifier.Event, change func(*notifier.Event)) notifier.Event {
	change(&ev)
	return ev
}

func because(reason string, ev notifier.Event) notifier.Event {
	return with(ev, func(ev *notifier.Event) { ev.Reason = reason })
}

func final(ev notifier.Event) notifier.Event {
	return with(ev, func(ev *notifier.Event) { ev.Final, ev.Attempt = true, 0 })
}

func progress(task, data string) notifier.Event {
	return with(at(1, task, notifier.StatusRunning), func(ev *notifier.Event) { ev.Kind, ev.Data = notifier.KindProgress, []byte(data) })
}

// onTerminal returns a screen with the events, on a terminal of this size.
func onTerminal(width, height int, o Options, events ...notifier.Event) *Screen {
	s := New(&bytes.Buffer{}, o)
	s.size = func() (int, int) { return width, height }
	_ = s.Draw(events...) // a buffer takes everything
	return s
}

const (
	pending, running, waiting, paused = notifier.StatusPending, notifier.StatusRunning, notifier.StatusWaiting, notifier.StatusPaused
	success, failed                   = notifier.StatusSuccess, notifier.StatusFailed
)

// Two tasks of 5 s that need the same lock: the second waited 5 s and ran 5 s. The third waits for
// Redis since then, and its third attempt is the first whose code will run.
func TestTable_counts_each_second_of_a_task_once(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{},
		at(0, "", pending), at(0, "", running), at(0, "one", pending), at(0, "two", pending), at(0, "three", pending),
		at(0, "one", running), because("lock", at(0, "two", waiting)), because("lock", at(0, "three", waiting)),
		at(5, "one", success), at(5, "two", running), progress("two", `{"done":1,"of":5}`),
		because("redis", at(7, "three", paused)),
		with(because("redis", at(9, "three", paused)), func(ev *notifier.Event) { ev.Attempt, ev.Try = 3, 1 }),
		at(10, "two", success), final(at(10.1, "two", success)),
	)
	const want = `TASK   STATUS    TRY  WAITED     RAN
w      RUNNING                   12s
one    SUCCESS     1            5.0s
two    SUCCESS     1    5.0s    5.0s  1 of 5
three  PAUSED      1     12s          waits for Redis`
	if got := strings.Join(s.fitted(80, 24, epoch.Add(12300*time.Millisecond)), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// wantTable compares what a terminal of 80 columns shows some seconds after epoch.
func wantTable(t *testing.T, s *Screen, seconds int, want string) {
	t.Helper()
	_, height := s.size()
	if got := strings.Join(s.fitted(80, height-1, epoch.Add(time.Duration(seconds)*time.Second)), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

var refused = notifier.Outage{Away: true, Since: epoch, Because: "it refuses connections"}

// The event about it is published when Redis is back.
func TestTable_shows_that_an_outage_pauses_who_waits_for_a_lock(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{}, because("lock", at(0, "a", waiting)), at(0, "b", running))
	if err := s.Refresh(refused, nil); err != nil {
		t.Fatal(err)
	}
	got := s.fitted(200, 24, epoch)
	if !strings.HasPrefix(got[2], "a     PAUSED ") || !strings.HasSuffix(got[2], "waits for Redis") || !strings.HasPrefix(got[3], "b     RUNNING") {
		t.Errorf("got %q", got)
	}
	want := "Redis is away since " + epoch.Local().Format("15:04:05 MST") + " because it refuses connections; 1 task waits and goes on by itself"
	if got[4] != want {
		t.Errorf("got %q; want %q", got[4], want)
	}
}

func of(workflowID string, events ...notifier.Event) []notifier.Event {
	for i := range events {
		events[i].WorkflowID = workflowID
	}
	return events
}

var waitsForOrder9 = with(because("lock", at(0, "charge", waiting)), func(ev *notifier.Event) {
	ev.Wait = &notifier.Wait{Lock: "customer/acme", Task: "charge-1042", WorkflowID: "order-9", Since: epoch}
})

func TestTable_indents_tasks_below_their_workflow(t *testing.T) {
	t.Parallel()
	second := func(ev *notifier.Event) { ev.Attempt = 2 }
	s := onTerminal(80, 24, Options{Many: true}, slices.Concat(
		of("order-1", at(0, "", running), waitsForOrder9),
		of("order-2", at(0, "", running), at(0, "ask", running), because("too long", at(3, "ask", failed)), with(at(4, "ask", success), second)),
	)...)
	if err := s.NoWorker("order-2", "orders"); err != nil {
		t.Fatal(err)
	}
	wantTable(t, s, 12, `TASK      STATUS    TRY  WAITED     RAN
order-1   RUNNING                   12s
  charge  WAITING     1     12s          waits for charge-1042 of order-9, which
                                         has had customer/acme for 12 s
order-2   RUNNING                   12s  No worker polls the task queue orders
  ask     SUCCESS     2            3.0s  attempt 1 failed after 3 s: too long`)
}

func summaryOf(events []notifier.Event) *notifier.Summary {
	var w notifier.Workflow
	for _, ev := range events {
		w.Apply(ev)
	}
	return w.Summary()
}

func failedOrder(id string) *notifier.Summary {
	return summaryOf(of(id, at(0, "", running), because("declined", final(at(1, "charge", failed))), because("declined", final(at(2, "", failed)))))
}

func TestTable_of_all_workflows_has_trouble_first(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{All: true})
	s.SetWorkflows([]*notifier.Summary{
		summaryOf(of("done", at(0, "", running), final(at(1, "", success)))),
		summaryOf(of("runs", at(9, "", running), at(9, "ship", running))),
		summaryOf(of("waits", at(0, "", running), because("lock", at(0, "charge", waiting)))),
		failedOrder("failed"),
	})
	wantTable(t, s, 70, `1 running, 1 waits for a lock, 1 failed, 1 succeeded
WORKFLOW  STATUS    TASKS    TIME
failed    FAILED      1/1    2.0s  charge: declined
waits     WAITING     0/1   1m10s  charge waits for a lock
runs      RUNNING     0/1    1m1s  ship
done      SUCCESS            1.0s`)
}

func TestTable_of_all_workflows_leaves_room_beside_old_failures(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 6, Options{All: true})
	s.SetWorkflows([]*notifier.Summary{failedOrder("a"), failedOrder("b"), failedOrder("c"), summaryOf(of("runs", at(0, "", running)))})
	wantTable(t, s, 5, `1 running, 3 failed
WORKFLOW  STATUS    TASKS    TIME
a         FAILED      1/1    2.0s  charge: declined
runs      RUNNING              5s
2 more do not fit`)
}

func TestFinish_prints_whole_errors_below_the_table(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("the card was declined ", 20) + "at last"
	s := onTerminal(80, 24, Options{}, at(0, "charge", running), because("busy", at(1, "charge", failed)),
		with(at(2, "charge", running), func(ev *notifier.Event) { ev.Attempt = 2 }),
		because(long, final(at(3, "charge", failed))), because(long, final(at(4, "", failed))))
	var out bytes.Buffer
	s.out = &out
	want := "\ncharge: attempt 1 failed after 1 s: busy\n\ncharge: " + long + "\n"
	if err := s.Finish(); err != nil || out.String() != want {
		t.Errorf("got %q, %v; want %q", out.String(), err, want)
	}
}

// A terminal leaves its cursor on the last character of a full line, so erasing to the right would remove that.
func TestTable_erases_nothing_behind_a_full_line(t *testing.T) {
	t.Parallel()
	s := onTerminal(50, 24, Options{}, because(strings.Repeat("x", 100), at(0, "a", failed)))
	if !strings.Contains(s.drawing, "…\n") {
		t.Errorf("got %q", s.drawing)
	}
}

func TestTable_shows_calls_with_the_same_name_as_one_task(t *testing.T) {
	t.Parallel()
	call := func(n int64, ev notifier.Event) notifier.Event { ev.Call = n; return ev }
	s := onTerminal(80, 24, Options{}, call(1, at(0, "a", running)), call(1, final(at(2, "a", success))),
		call(2, at(3, "a", running)), call(1, final(at(4, "a", success))))
	if got := s.fitted(80, 24, epoch.Add(5*time.Second)); len(got) != 3 || !strings.HasPrefix(got[2], "a     RUNNING ") {
		t.Errorf("got %q; want one row, for the second call", got)
	}
}

func TestTable_fits_into_its_terminal(t *testing.T) {
	t.Parallel()
	var events []notifier.Event
	for i := range 200 {
		task := fmt.Sprintf("a-task-with-quite-a-long-id-%s.%d", strings.Repeat("注", i%60), i)
		events = append(events, at(0, task, running), progress(task, `"zwölf \u001b[2J and many more words about it"`))
	}
	events = append(events, at(0, "done", running), at(1, "done", success))
	for _, height := range []int{3, 5, 24, 300} {
		s := onTerminal(70, height, Options{}, events...)
		got := s.fitted(70, height-1, epoch)
		if len(got) > max(height-1, 3) || strings.ContainsAny(strings.Join(got, ""), "\x1b\n\r\t") {
			t.Errorf("got %d lines for a height of %d: %q", len(got), height, got)
		}
		if height < 200 && !strings.HasPrefix(got[len(got)-1], fmt.Sprintf("%d more do not fit", 202-len(got)+2)) {
			t.Errorf("got the footer %q", got[len(got)-1])
		}
		if height < 200 && slices.ContainsFunc(got, func(l string) bool { return strings.HasPrefix(l, "done") }) {
			t.Errorf("got a task that ended instead of one that runs: %q", got)
		}
	}
}

func TestScreen_filters_by_status(t *testing.T) {
	t.Parallel()
	events := []notifier.Event{at(0, "one", running), at(0, "two", running), at(1, "two", failed)}
	only := Options{Only: []notifier.Status{failed}}
	if got := onTerminal(80, 24, only, events...).fitted(80, 24, epoch); len(got) != 2 || !strings.HasPrefix(got[1], "two") {
		t.Errorf("got the table %q", got)
	}
	var out bytes.Buffer
	err := New(&out, only).Draw(events...)
	if err != nil || strings.Count(out.String(), "\n") != 1 || !strings.Contains(out.String(), "FAILED    two") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

// linesOf returns the lines for events without their times.
func linesOf(t *testing.T, o Options, events ...notifier.Event) (got []string) {
	t.Helper()
	var out bytes.Buffer
	if err := New(&out, o).Draw(events...); err != nil {
		t.Fatal(err)
	}
	last := ""
	for line := range strings.Lines(out.String()) {
		at, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if at < last {
			t.Errorf("a line jumps back from %s to %s", last, at)
		}
		got, last = append(got, rest), at
	}
	return got
}

// The events of several processes do not arrive in the order in which they happened.
func TestLines_tell_each_change_once(t *testing.T) {
	t.Parallel()
	got := linesOf(t, Options{},
		at(0, "", running), at(2, "list", running), at(1, "list", pending), at(1.5, "other", running), progress("list", `{"text":"go\u001b[31m"}`),
		notifier.Event{Kind: notifier.KindGap, WorkflowID: "w", Time: epoch},
		at(3, "list", success), final(at(3.1, "list", success)), final(at(4, "", success)))
	want := []string{
		"RUNNING   workflow w", "RUNNING   list", "RUNNING   other", "RUNNING   list  go?[31m", "GAP       some events were lost",
		"SUCCESS   list  go?[31m", "SUCCESS   workflow w",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if got := linesOf(t, Options{Many: true}, at(0, "list", running)); !slices.Equal(got, []string{"RUNNING   w/list"}) {
		t.Errorf("with several workflows: got %q", got)
	}
}

func TestScreen_redraws_in_place_what_has_changed(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{})
	out := s.out.(*bytes.Buffer) //nolint:forcetypeassert // onTerminal made it
	s.color = true
	draw := func(events ...notifier.Event) string {
		out.Reset()
		if err := s.Draw(events...); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if first := draw(at(0, "a", running)); !strings.Contains(first, "\x1b[36mRUNNING\x1b[0m") {
		t.Errorf("first drawing: got %q", first)
	}
	if second := draw(at(1, "a", success)); !strings.HasPrefix(second, wrapOff+"\r\x1b[3A") || !strings.HasSuffix(second, eraseBelow+wrapOn) {
		t.Errorf("second drawing: got %q", second)
	}
	if third := draw(at(0, "a", pending)); third != "" {
		t.Errorf("without a change: got %q", third)
	}
}

// Someone may watch all workflows for weeks.
func TestBoard_keeps_a_limited_number_of_workflows(t *testing.T) {
	t.Parallel()
	s := New(&bytes.Buffer{}, Options{Many: true})
	for w := range 2 * maxWorkflows {
		for _, ev := range []notifier.Event{at(0, "", running), final(at(1, "", success))} {
			ev.WorkflowID = fmt.Sprint("w", w)
			if w > 0 || !ev.Final {
				s.Past(ev)
			}
		}
	}
	if n := len(s.board.workflows); n != maxWorkflows || s.board.workflows[0].ID != "w0" {
		t.Errorf("got %d workflows; want %d, with the one that runs", n, maxWorkflows)
	}
}

func TestScreen_tells_when_a_server_goes_away_and_comes_back(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	lines, table := New(&out, Options{}), onTerminal(200, 24, Options{})
	away := "Redis is away since " + epoch.Local().Format("15:04:05 MST") + " " + refused.Explain(0)
	const silent = "Temporal does not answer; trying again (connection refused ?[2J)"
	for _, state := range []struct {
		redis    notifier.Outage
		temporal error
		footer   []string
	}{
		{},
		{redis: refused, footer: []string{away}},
		{redis: refused, temporal: errors.New("connection\nrefused \x1b[2J"), footer: []string{away, silent}},
		{temporal: errors.New("it took too long"), footer: []string{"Temporal does not answer; trying again (it took too long)"}},
		{},
	} {
		if err := errors.Join(lines.Refresh(state.redis, state.temporal), table.Refresh(state.redis, state.temporal)); err != nil {
			t.Fatal(err)
		}
		if got := table.fitted(200, 24, epoch); got[1] != "nothing to show yet" || !slices.Equal(got[2:], state.footer) {
			t.Errorf("got %q; want the footer %q", got, state.footer)
		}
	}
	var got []string
	for line := range strings.Lines(out.String()) {
		got = append(got, strings.TrimSpace(line[len("12:00:00.000 --"):]))
	}
	if want := []string{away, silent, "Redis is back", "Temporal answers again"}; !slices.Equal(got, want) {
		t.Errorf("got the lines %q; want %q", got, want)
	}
}

func TestLines_have_no_progress_after_the_failure_of_its_attempt(t *testing.T) {
	t.Parallel()
	got := linesOf(t, Options{}, at(0, "a", running), because("declined", at(2, "a", failed)), progress("a", `{"done":1}`))
	if want := []string{"RUNNING   a", "FAILED    a  declined"}; !slices.Equal(got, want) {
		t.Errorf("got %q; want %q", got, want)
	}
}

func TestDraw_returns_the_error_of_its_output(t *testing.T) {
	t.Parallel()
	if err := New(broken{}, Options{}).Draw(at(0, "a", running)); !errors.Is(err, errBroken) {
		t.Errorf("got %v", err)
	}
}

var errBroken = errors.New("broken pipe")

type broken struct{}

func (broken) Write([]byte) (int, error) { return 0, errBroken }
