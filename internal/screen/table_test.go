package screen

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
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
w      PAUSED                    12s
one    SUCCESS     1            5.0s
two    SUCCESS     1    5.0s    5.0s  1 of 5
three  PAUSED      1     12s          waiting for Redis`
	wantTable(t, s, 12300*time.Millisecond, want)
}

// The event about it is published when Redis is back.
func TestTable_shows_that_an_outage_pauses_who_waits_for_a_lock(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{}, because("lock", at(0, "a", waiting)), at(0, "b", running))
	if err := s.Refresh(refused, nil); err != nil {
		t.Fatal(err)
	}
	got := s.fitted(200, 24, epoch)
	if !strings.HasPrefix(got[2], "a     PAUSED ") || !strings.HasSuffix(got[2], "waiting for Redis") || !strings.HasPrefix(got[3], "b     RUNNING") {
		t.Errorf("got %q; want a PAUSED for Redis, and b RUNNING", got)
	}
	want := "Redis unavailable since " + epoch.Local().Format("15:04:05 MST") + " because it refuses connections; 1 task is waiting and will resume automatically"
	if got[4] != want {
		t.Errorf("got %q; want %q", got[4], want)
	}
}

func TestTable_indents_tasks_below_their_workflow(t *testing.T) {
	t.Parallel()
	second := func(ev *notifier.Event) { ev.Attempt = 2 }
	s := onTerminal(80, 24, Options{Many: true}, slices.Concat(
		of("order-1", at(0, "", running), waitsForOrder9),
		of("order-2", at(0, "", running), at(0, "ask", running), because("too long", at(3, "ask", failed)), with(at(4, "ask", success), second)),
	)...)
	if err := s.Inspected("order-2", view.Inspection{QueueWithoutWorker: "orders"}); err != nil {
		t.Fatal(err)
	}
	wantTable(t, s, 12*time.Second, `TASK      STATUS    TRY  WAITED     RAN
order-1   WAITING                   12s
  charge  WAITING     1     12s          waiting for lock customer/acme, held by
                                         order-9 (charge-1042) for 12s
order-2   PENDING                   12s  No worker polls the task queue orders
  ask     SUCCESS     2            3.0s  attempt 1 failed after 3s: too long`)
}

func TestTable_of_all_workflows_has_trouble_first(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{All: true})
	s.SetWorkflows([]*notifier.Summary{
		summaryOf(of("done", at(0, "", running), final(at(1, "", success)))),
		summaryOf(of("runs", at(9, "", running), at(9, "ship", running))),
		summaryOf(of("waits", at(0, "", running), because("lock", at(0, "charge", waiting)))),
		failedOrder("failed", "declined"),
	})
	wantTable(t, s, 70*time.Second, `1 running, 1 waiting, 1 failed, 1 succeeded
WORKFLOW  STATUS    TASKS    TIME
waits     WAITING     0/1   1m10s  charge waiting for a lock
failed    FAILED      1/1    2.0s  charge: declined
runs      RUNNING     0/1    1m1s  ship
done      SUCCESS            1.0s`)
}

func TestTable_of_all_workflows_leaves_room_beside_old_failures(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 6, Options{All: true})
	s.SetWorkflows([]*notifier.Summary{
		failedOrder("a", "declined"), failedOrder("b", "declined"), failedOrder("c", "expired"), summaryOf(of("runs", at(0, "", running))),
	})
	wantTable(t, s, 5*time.Second, `1 running, 3 failed
WORKFLOW  STATUS    TASKS    TIME
a +1      FAILED      1/1    2.0s  charge: declined
runs      RUNNING              5s
1 more do not fit`)
}

// A terminal leaves its cursor on the last character of a full line, so erasing to the right would remove that.
func TestTable_erases_nothing_behind_a_full_line(t *testing.T) {
	t.Parallel()
	s := onTerminal(50, 24, Options{}, because(strings.Repeat("x", 100), at(0, "a", failed)))
	if drawing := fmt.Sprint(s.out); !strings.Contains(drawing, "…\n") {
		t.Errorf("got %q; want a line that ends with its last character", drawing)
	}
}

func TestTable_shows_calls_with_the_same_name_as_one_task(t *testing.T) {
	t.Parallel()
	call := func(n int64, ev notifier.Event) notifier.Event {
		ev.Call = n
		return ev
	}
	s := onTerminal(80, 24, Options{}, call(1, at(0, "a", running)), call(1, final(at(2, "a", success))),
		call(2, at(3, "a", running)), call(1, final(at(4, "a", success))))
	if got := s.fitted(80, 24, epoch.Add(5*time.Second)); len(got) != 3 || !strings.HasPrefix(got[2], "a     RUNNING ") {
		t.Errorf("got %q; want one row, for the second call", got)
	}
}

func TestTable_fits_into_its_terminal(t *testing.T) {
	t.Parallel()
	const runningTasks = 19       // more would be a batch
	const rows = runningTasks + 2 // with the workflow, and a task that has ended
	var events []notifier.Event
	for i := range runningTasks {
		task := fmt.Sprintf("a-task-with-quite-a-long-id-%s.%d", strings.Repeat("注", 3*i), i)
		events = append(events, at(0, task, running), progress(task, `"zwölf \u001b[2J and many more words about it"`))
	}
	events = append(events, at(0, "done", running), at(1, "done", success))
	for _, height := range []int{3, 5, 12, 300} {
		s := onTerminal(70, height, Options{}, events...)
		got := s.fitted(70, height-1, epoch)
		if len(got) > max(height-1, 3) || strings.ContainsAny(strings.Join(got, ""), "\x1b\n\r\t") {
			t.Errorf("got %d lines for a height of %d: %q", len(got), height, got)
		}
		if height > rows {
			continue
		}
		hidden := rows - (len(got) - 2) // without titles and footer
		if footer := got[len(got)-1]; !strings.HasPrefix(footer, fmt.Sprintf("%d more do not fit", hidden)) {
			t.Errorf("got the footer %q; want one that counts %d rows", footer, hidden)
		}
		if slices.ContainsFunc(got, func(l string) bool { return strings.HasPrefix(l, "done") }) {
			t.Errorf("got a task that ended instead of one that runs: %q", got)
		}
	}
}

func TestTable_that_does_not_fit_prefers_new_statuses(t *testing.T) {
	t.Parallel()
	const lines = 4 // There is room for the titles, the workflow, one task and the footer.
	s := onTerminal(70, lines+1, Options{}, at(0, "first", running), at(1, "second", running), at(2, "third", running), at(3, "second", failed))
	got := strings.Join(s.fitted(70, lines, epoch.Add(time.Minute)), "\n")
	if !strings.Contains(got, "\nsecond") || strings.Contains(got, "\nfirst") || strings.Contains(got, "\nthird") {
		t.Errorf("got\n%s\nwant only the second task, whose status is the newest", got)
	}
}

// batch returns the events of 300 tasks behind a limit, after 17 minutes.
func batch() (events []notifier.Event) {
	events = append(events, at(0, "", running))
	for i := range 300 {
		task := fmt.Sprint("embed-", i)
		waits := because("lock", at(0, task, waiting))
		waits.Wait = &notifier.Wait{Lock: "anthropic", Places: 5}
		events = append(events, at(0, task, pending), waits)
		switch {
		case i < 211:
			events = append(events, at(9, task, running), final(at(10, task, success)))
		case i < 215:
			events = append(events, at(9, task, running), because(`400 {"message":"too long"}`, final(at(10, task, failed))))
		case i < 217:
			events = append(events, at(1000, task, running))
		}
	}
	return events
}

func TestTable_folds_a_batch(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{})
	s.Past(batch()...)
	wantTable(t, s, 17*time.Minute, `211 done, 2 running, 83 waiting for anthropic, 4 failed
[#####################---------] 215/300, 12 per minute so far
TASK       STATUS    TRY  WAITED     RAN
w          WAITING                 17m0s
4 tasks    FAILED                         too long
embed-215  RUNNING     1  16m40s     20s
embed-216  RUNNING     1  16m40s     20s
83 tasks   WAITING         17m0s          waiting for limit anthropic (5
                                          permits)
211 tasks  SUCCESS`)
}

func TestTable_marks_times_that_the_log_has_lost(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{}, notifier.Event{Kind: notifier.KindGap, WorkflowID: "w"}, at(0, "", running),
		final(at(9, "old", success)), because("lock", at(10, "waits", waiting)), at(11, "new", pending), at(11, "new", running))
	wantTable(t, s, 20*time.Second, `TASK   STATUS    TRY  WAITED     RAN
w      WAITING                   20s
old    SUCCESS             ?       ?
waits  WAITING     1    >10s          waiting for a lock
new    RUNNING     1              9s`)
}

func TestTable_keeps_the_name_of_a_limit_in_80_columns(t *testing.T) {
	t.Parallel()
	waits := because("lock", at(0, "ask-the-model-about-it", waiting))
	waits.Wait = &notifier.Wait{Lock: "anthropic", Places: 5}
	s := onTerminal(80, 5, Options{All: true})
	s.SetWorkflows([]*notifier.Summary{summaryOf(of("import-9e3779b1-4b1d-4c6e-9a57-0c2f6a7be001", waits))})
	if got := s.fitted(80, 4, epoch); !strings.HasSuffix(got[2], "for anthropic") {
		t.Errorf("got %q; want a row that names the limit", got)
	}
}

func TestFinish_prints_equal_errors_once(t *testing.T) {
	t.Parallel()
	s := onTerminal(80, 24, Options{})
	for attempt := range int32(11) {
		for _, task := range []string{"a", "b"} {
			s.Past(with(because("refused", at(0, task, failed)), func(ev *notifier.Event) { ev.Attempt = attempt + 1 }))
		}
	}
	want := []string{"a and 1 more: 10 earlier attempts failed with the same error", "a and 1 more: refused"}
	if got := s.wholeErrors(); !slices.Equal(got, want) {
		t.Errorf("got %q; want %q", got, want)
	}
}

// wantTable compares what the terminal shows some time after epoch.
func wantTable(t *testing.T, s *Screen, after time.Duration, want string) {
	t.Helper()
	width, height := s.size()
	lines := s.fitted(width, height-1, epoch.Add(after))
	if got := strings.Join(lines, "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func summaryOf(events []notifier.Event) *notifier.Summary {
	var w notifier.Workflow
	for _, ev := range events {
		w.Apply(ev)
	}
	return w.Summary()
}

func failedOrder(id, reason string) *notifier.Summary {
	return summaryOf(of(id, at(0, "", running), because(reason, final(at(1, "charge", failed))), because(reason, final(at(2, "", failed)))))
}

func of(workflowID string, events ...notifier.Event) []notifier.Event {
	for i := range events {
		events[i].WorkflowID = workflowID
	}
	return events
}
