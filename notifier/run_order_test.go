package notifier

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// inRun returns an event as the plugin publishes it for the n-th run of a workflow id.
func inRun(n int, ev Event) Event {
	ev.RunID = fmt.Sprint("run-", n)
	if ev.OfWorkflow() {
		ev.RunCreated = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(n) * 250 * time.Millisecond)
	}
	return ev
}

// shuffledRuns returns the events of runs 1 to last, in any order and from wrong clocks. All runs but the last have failed.
func shuffledRuns(random *rand.Rand, id string, last int) (events []Event) {
	for n := 1; n <= last; n++ {
		events = append(events, inRun(n, status(id, "", 0, StatusRunning)), inRun(n, final(id, "a", StatusSuccess)))
		if n < last {
			events = append(events, inRun(n, final(id, "", StatusFailed)))
		}
	}
	random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	for i := range events {
		events[i].Time = time.Now().Add(time.Duration(random.IntN(600)) * time.Second)
	}
	return events
}

// applyUntil applies events to a workflow up to the first that matches, and returns that event.
func applyUntil(t *testing.T, s *Subscription, w *Workflow, matches func(Event) bool) Event {
	t.Helper()
	for {
		ev := nextOf(t, s)
		if w.Apply(ev); matches(ev) {
			return ev
		}
	}
}

func isProgress(ev Event) bool { return ev.Kind == KindProgress }

func TestRunOrder_does_not_depend_on_arrival_once_all_starts_are_known(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(seed.Get(), 0))
	for range 500 {
		order, runs := newRunOrder(nil, sightings{}), 1+random.IntN(9)
		for i, ev := range shuffledRuns(random, "w", runs) {
			order.add(&ev, int64(i+1))
			order.newest() // a guess must leave no trace
		}
		var got []string
		for _, run := range order.oldestFirst() {
			got = append(got, run.id)
		}
		if len(got) != runs || !slices.IsSorted(got) {
			t.Fatalf("got the order %v of %d runs", got, runs)
		}
	}
}

// Promise: newest-run
func TestObservers_show_the_whole_newest_run_after_any_order_of_arrival(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	overview := f.open(OverviewOptions{})
	random := rand.New(rand.NewPCG(seed.Get(), 0))
	for i := range 25 {
		id, last := fmt.Sprint("w", i), 2+random.IntN(3)
		isRight := func(s *Summary) bool {
			return s.ID == id && s.RunID == fmt.Sprint("run-", last) && s.Event().Status == StatusRunning && s.TasksDone == 1
		}
		var live, resumed, late Workflow
		var mark Event
		subscription := mustSubscribe(t, f.hub, id)
		for part := range slices.Chunk(shuffledRuns(random, id, last), 1+random.IntN(4)) {
			mustPublish(t, f.publisher, append(part, Event{Kind: KindProgress, WorkflowID: id})...)
			applyUntil(t, subscription, &live, isProgress)
			again := mustSubscribe(t, f.hub, id, After(mark.Epoch, mark.ID))
			mark = applyUntil(t, again, &resumed, isProgress)
			again.Close()
		}
		subscription.Close()
		states, err := f.hub.States(t.Context(), id)
		testinfra.Must(t, err)
		for _, ev := range states {
			late.Apply(ev)
		}

		for name, w := range map[string]*Workflow{"live": &live, "resumed": &resumed, "late": &late} {
			if !isRight(w.Summary()) {
				t.Fatalf("%s: got %s as %q with %d tasks; want all of run %d", name, w.RunID, w.Event().Status, len(w.Tasks), last)
			}
		}
		testinfra.Eventually(t, "the overview has the newest run", func() bool { return slices.ContainsFunc(overview.Summaries(), isRight) })
	}
}

func TestObservers_show_the_failure_of_a_run_that_has_a_successor(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	overview, live := f.open(OverviewOptions{}), mustSubscribe(t, f.hub, "w")
	failed, pending := status("w", "", 0, StatusFailed), status("w", "", 0, StatusPending)
	failed.Reason = "no bucket"
	f.publish("w", inRun(1, failed), inRun(2, pending))
	if ev := nextOf(t, live); ev.EarlierRun {
		t.Errorf("got %+v; want the failure while its run is shown", ev)
	}
	f.waitFor(overview, map[string]string{"w": "FAILED previous run failed: no bucket"})
	f.publish("w", inRun(2, begins), inRun(2, charges))
	f.waitFor(overview, map[string]string{"w": "RUNNING charge; previous run failed: no bucket"})
	f.publish("w", inRun(2, status("w", "", 0, StatusSuccess)), inRun(3, pending))
	f.waitFor(overview, map[string]string{"w": "PENDING "})
}

func TestEnd_without_a_run_id_ends_no_later_run(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	var w Workflow
	live := mustSubscribe(t, f.hub, "w")
	for n := range 3 {
		f.publish("w", Event{Status: StatusFailed, Final: true})
		if w.Apply(nextOf(t, live)); !w.Ended() {
			t.Fatalf("the run before run %d has not ended", n)
		}
		f.publish("w", inRun(n, begins))
		w.Apply(nextOf(t, live))
		var late Workflow
		applyUntil(t, mustSubscribe(t, f.hub, "w"), &late, func(ev Event) bool { return !ev.EarlierRun })
		if w.Ended() || late.Ended() {
			t.Fatalf("run %d is %s, and %s for a new subscriber; want RUNNING", n, w.Status, late.Status)
		}
	}
}

func TestObservers_show_a_run_that_Temporal_has_deleted_as_unknown(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	deleted, own := inRun(1, status("deleted", "", 0, StatusRunning)), status("own", "", 0, StatusRunning)
	deleted.Time, own.Time = time.Now().Add(-time.Minute), time.Now().Add(-time.Hour)
	mustPublish(t, f.publisher, deleted, own)
	mustFlush(t, f.publisher)
	source := sourceOfOne{inRun(1, final("known", "", StatusCanceled))}
	overview := f.open(OverviewOptions{StatusSource: source})
	ask := func(id string) {
		overview.mu.Lock()
		w := overview.workflows[id]
		overview.mu.Unlock()
		overview.ask(w, Outage{})
	}
	ask("deleted") // the source has found no id yet, so it may not know how ids are mapped
	f.waitFor(overview, map[string]string{"deleted": "RUNNING ", "own": "RUNNING "})

	f.publish("known", inRun(1, begins))
	testinfra.Eventually(t, "a third workflow is listed", func() bool { return len(overview.Summaries()) == 3 })
	for _, id := range []string{"known", "deleted", "own"} {
		ask(id)
	}
	f.waitFor(overview, map[string]string{"deleted": "RUNNING " + reason.NotFound, "own": "RUNNING ", "known": "CANCELED "})
	var w Workflow
	applyUntil(t, mustSubscribe(t, f.hub, "deleted", WithStatusSource(source)), &w, func(Event) bool { return w.isUnknown() })

	f.publish("deleted", inRun(1, charges)) // so the source queries the wrong server
	f.waitFor(overview, map[string]string{"deleted": "RUNNING charge", "own": "RUNNING ", "known": "CANCELED "})
}

func TestSubscription_does_not_show_a_run_with_recent_progress_as_unknown(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	old, recent := inRun(1, status("w", "", 0, StatusRunning)), inRun(1, progress("w", "a"))
	old.Time = time.Now().Add(-time.Hour)
	recent.Time = time.Now().Add(time.Hour) // It stays recent however long the test takes.
	mustPublish(t, f.publisher, old, recent)
	mustFlush(t, f.publisher)
	source := new(fakeSource) // It does not know the run.
	hub := openHub(t, clientOf(t, f.redis), SubscriberOptions{StatusEvery: 10 * time.Millisecond})
	s := mustSubscribe(t, hub, "w", WithStatusSource(source))
	source.awaitPolls(t)
	source.awaitPolls(t)

	source.set(inRun(1, final("w", "", StatusCanceled)))
	for ev := nextOf(t, s); !ev.EndsWorkflow(); ev = nextOf(t, s) {
		if ev.Reason == reason.NotFound {
			t.Errorf("got %+v; want the run not to be reported as unknown", ev)
		}
	}
}

// sourceOfOne is a StatusSource that knows one workflow id.
type sourceOfOne struct{ state Event }

func (s sourceOfOne) States(_ context.Context, workflowID string) ([]Event, error) {
	if workflowID != s.state.WorkflowID {
		return nil, nil
	}
	return []Event{s.state}, nil
}

func TestSource_reports_a_termination_unless_Temporal_has_started_a_later_run(t *testing.T) {
	t.Parallel()
	own := Event{RunID: "import-7", TaskID: "upload", Status: StatusRunning}
	for name, test := range map[string]struct {
		later   []Event
		wantEnd bool
	}{
		"an own run":                   {later: []Event{own}, wantEnd: true},
		"a later run, then an own run": {later: []Event{inRun(2, begins), own}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newOverviewTest(t)
			f.hub.options.StatusEvery = 5 * time.Millisecond
			f.publish("w", append([]Event{inRun(1, begins)}, test.later...)...)
			source := new(fakeSource)
			source.set(inRun(1, final("w", "", StatusFailed)))
			s := mustSubscribe(t, f.hub, "w", WithStatusSource(source))
			var w Workflow
			applyUntil(t, s, &w, func(ev Event) bool { return ev.RunID == own.RunID })
			if test.wantEnd {
				applyUntil(t, s, &w, func(Event) bool { return w.Failed() })
			}
			source.awaitPolls(t)
			source.awaitPolls(t)
			wantNoEvent(t, s)
		})
	}
}

func TestRunOrder_lets_a_status_from_outside_the_log_decide_only_if_the_order_is_uncertain(t *testing.T) {
	t.Parallel()
	const signaled = "5f0c1d52-8a3e-4b7f-9c21-6d4e8f0a1b3c" // no worker has taken it
	first, second := inRun(1, status("w", "", 0, StatusRunning)), inRun(2, status("w", "", 0, StatusRunning))
	reported := sightings{reported: sighting{state: &first, lastID: 2}}
	unsent := func(runID string) sightings {
		return sightings{unsent: sighting{state: &Event{RunID: runID, Time: time.Now()}}}
	}
	for name, c := range map[string]struct {
		logged    []Event
		sightings sightings
		want      string
	}{
		"a late start of an older run":        {[]Event{first, {RunID: signaled}}, reported, "run-1"},
		"a newer run in another cluster":      {[]Event{first, second}, reported, "run-2"},
		"an own run after that of Temporal":   {[]Event{first, {RunID: "own"}}, reported, "own"},
		"late events of an older run":         {[]Event{{RunID: signaled}, first}, unsent(signaled), signaled},
		"an own start with a time of its own": {[]Event{{RunID: "own"}, first}, unsent("own"), "run-1"},
	} {
		order := newRunOrder(nil, c.sightings)
		for i, ev := range c.logged {
			order.add(&ev, int64(i+1))
		}
		if got := order.newest(); got != c.want {
			t.Errorf("%s: the newest run is %s; want %s", name, got, c.want)
		}
	}
}
