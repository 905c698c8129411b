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

var refused = notifier.Outage{Away: true, Since: epoch, Because: "it refuses connections"}

var waitsForOrder9 = with(because("lock", at(0, "charge", waiting)), func(ev *notifier.Event) {
	ev.Wait = &notifier.Wait{Lock: "customer/acme", Task: "charge-1042", WorkflowID: "order-9", Since: epoch}
})

func TestFinish_prints_whole_errors_below_the_table(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("the card was declined ", 20) + "at last"
	s := onTerminal(80, 24, Options{}, at(0, "charge", running), because("busy", at(1, "charge", failed)),
		with(at(2, "charge", running), func(ev *notifier.Event) { ev.Attempt = 2 }),
		because(long, final(at(3, "charge", failed))), because(long, final(at(4, "", failed))))
	var out bytes.Buffer
	s.out = &out
	want := "\ncharge: attempt 1 failed after 1s: busy\n\ncharge: " + long + "\n"
	err := s.Finish()
	if err != nil || out.String() != want {
		t.Errorf("got %q, %v; want %q", out.String(), err, want)
	}
}

func TestScreen_filters_by_status(t *testing.T) {
	t.Parallel()
	events := []notifier.Event{at(0, "one", running), at(0, "two", running), at(1, "two", failed)}
	only := Options{Only: []notifier.Status{failed}}
	if got := onTerminal(80, 24, only, events...).fitted(80, 24, epoch); len(got) != 2 || !strings.HasPrefix(got[1], "two") {
		t.Errorf("got the table %q; want only the task two", got)
	}
	var out bytes.Buffer
	err := New(&out, only).Draw(events...)
	if err != nil || strings.Count(out.String(), "\n") != 1 || !strings.Contains(out.String(), "FAILED    two") {
		t.Errorf("got %q, %v; want one line, for the task two", out.String(), err)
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
		got = append(got, rest)
		last = at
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
		"SUCCESS   list  go?[31m", "CANCELED  other  the workflow has ended", "SUCCESS   workflow w",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if got := linesOf(t, Options{Many: true}, at(0, "list", running)); !slices.Equal(got, []string{"RUNNING   w/list"}) {
		t.Errorf("with several workflows: got %q; want the name w/list", got)
	}
}

func TestLines_tell_a_cancellation_once(t *testing.T) {
	t.Parallel()
	canceled := at(1, "charge", notifier.StatusCanceled)
	got := linesOf(t, Options{}, at(0, "charge", running), because("context canceled", canceled), because("canceled", final(canceled)))
	if len(got) != 2 {
		t.Errorf("got %q; want RUNNING and CANCELED", got)
	}
}

func TestLines_do_not_take_a_deleted_log_for_a_running_workflow(t *testing.T) {
	t.Parallel()
	deleted := notifier.Event{Kind: notifier.KindGap, WorkflowID: "w", Reason: notifier.GapRestarted, Time: epoch}
	got := linesOf(t, Options{}, at(0, "", running), waitsForOrder9, deleted)
	if last := got[len(got)-1]; !strings.Contains(last, "UNKNOWN") || !strings.Contains(last, "no longer in Redis") {
		t.Errorf("got %q; want the workflow as UNKNOWN at the end", got)
	}
}

func TestScreen_redraws_in_place_what_has_changed(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{})
	out := s.out.(*bytes.Buffer) // onTerminal made it
	s.color = true
	draw := func(events ...notifier.Event) string {
		out.Reset()
		if err := s.Draw(events...); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if first := draw(at(0, "a", running)); !strings.Contains(first, "\x1b[36mRUNNING\x1b[0m") {
		t.Errorf("first drawing: got %q; want a colored status", first)
	}
	if second := draw(at(1, "a", success)); !strings.HasPrefix(second, wrapOff+"\r\x1b[3A") || !strings.HasSuffix(second, eraseBelow+wrapOn) {
		t.Errorf("second drawing: got %q; want it to begin three lines up, and to erase what is below", second)
	}
	if strings.Contains(out.String(), eraseRight+"w ") {
		t.Errorf("second drawing: got %q; want it to leave the workflow's row alone", out.String())
	}
	if third := draw(at(0, "a", pending)); third != "" {
		t.Errorf("without a change: got %q; want nothing", third)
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
	unavailable := "Redis unavailable since " + epoch.Local().Format("15:04:05 MST") + " " + refused.Explain(0)
	const silent = "Temporal unavailable; retrying (connection refused ?[2J)"
	for _, state := range []struct {
		redis    notifier.Outage
		temporal error
		footer   []string
	}{
		{},
		{redis: refused, footer: []string{unavailable}},
		{redis: refused, temporal: errors.New("connection\nrefused \x1b[2J"), footer: []string{unavailable, silent}},
		{temporal: errors.New("it took too long"), footer: []string{"Temporal unavailable; retrying (it took too long)"}},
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
	if want := []string{unavailable, silent, "Redis is back", "Temporal is available again"}; !slices.Equal(got, want) {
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
		t.Errorf("got %v; want %v", err, errBroken)
	}
}

var errBroken = errors.New("broken pipe")

type broken struct{}

func (broken) Write([]byte) (int, error) { return 0, errBroken }
