package view

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/seed"
	"github.com/compozy/temporal-redis/notifier"
)

// namedCalls plays a workflow that calls one named task at random.
type namedCalls struct {
	random      *rand.Rand
	log         []notifier.Event
	open        []int64
	round, last int64
	hasFailed   bool // in the last round
}

func (c *namedCalls) add(call int64, ev notifier.Event) {
	ev.Kind, ev.RunID, ev.TaskID, ev.ActivityType, ev.Call = notifier.KindStatus, "r", "sync", "Sync", call
	c.log = append(c.log, ev)
}

// step starts or ends a call, and returns the status that the task must have then.
func (c *namedCalls) step() notifier.Status {
	if len(c.open) == 0 || c.random.IntN(5) < 2 {
		c.start()
	} else {
		c.end()
	}
	switch {
	case c.hasFailed:
		return notifier.StatusFailed
	case len(c.open) > 0:
		return notifier.StatusRunning
	}
	return notifier.StatusSuccess
}

func (c *namedCalls) start() {
	c.last++
	if len(c.open) == 0 {
		c.round, c.hasFailed = c.last, false
	}
	c.open = append(c.open, c.last)
	if isLocal := c.random.IntN(3) == 0; !isLocal {
		c.add(c.last, notifier.Event{Status: notifier.StatusPending, Round: c.round})
	}
	c.add(c.last, notifier.Event{Status: notifier.StatusRunning, Attempt: 1})
}

func (c *namedCalls) end() {
	at := c.random.IntN(len(c.open))
	call := c.open[at]
	c.open = slices.Delete(c.open, at, at+1)
	result := notifier.Event{Status: notifier.StatusSuccess, Final: true, Round: c.round}
	if c.random.IntN(3) == 0 {
		result.Status, c.hasFailed = notifier.StatusFailed, true
	}
	if len(c.open) == 0 {
		result.RoundEnd = c.last
	}
	c.add(call, notifier.Event{Status: result.Status, Attempt: 1})
	c.add(call, result)
}

// snapshot returns the last status of each call, in any order.
func (c *namedCalls) snapshot() []notifier.Event {
	last := make(map[int64]notifier.Event)
	for _, ev := range c.log {
		last[ev.Call] = ev
	}
	var states []notifier.Event
	for _, call := range slices.Sorted(maps.Keys(last)) {
		states = slices.Insert(states, c.random.IntN(len(states)+1), last[call])
	}
	return states
}

// statusesAfter returns the task's status for the reader of each feed, and then in a Workflow.
func statusesAfter(events []notifier.Event, feeds ...*Feed) []notifier.Status {
	var w notifier.Workflow
	statuses := make([]notifier.Status, len(feeds)+1)
	for _, ev := range events {
		w.Apply(ev)
		for i, feed := range feeds {
			for _, sent := range feed.Add(ev) {
				if !sent.OfWorkflow() {
					statuses[i] = sent.Status
				}
			}
		}
	}
	statuses[len(feeds)] = w.Tasks[0].Status
	return statuses
}

func TestReaders_of_the_log_and_of_a_snapshot_agree_on_a_named_task(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(seed.Get(), 0))
	terminated := notifier.Event{Kind: notifier.KindStatus, RunID: "r", Status: notifier.StatusFailed, Final: true}
	for range 30 {
		calls := namedCalls{random: random}
		for range 14 {
			want := calls.step()
			wantAtEnd := want
			if want == notifier.StatusRunning {
				wantAtEnd = notifier.StatusCanceled
			}
			for _, events := range [][]notifier.Event{slices.Clip(calls.log), calls.snapshot()} {
				got := statusesAfter(events, new(Feed))
				got = append(got, statusesAfter(append(events, terminated), new(Feed), &Feed{KeepsAll: true})...)
				if want := []notifier.Status{want, want, wantAtEnd, wantAtEnd, wantAtEnd}; !slices.Equal(got, want) {
					t.Fatalf("SEED=%d: got %v; want %v, after %+v", seed.Get(), got, want, events)
				}
			}
		}
	}
}

func TestFeed_keeps_no_past_attempts(t *testing.T) {
	t.Parallel()
	var feed Feed
	for attempt := range int32(100) {
		feed.Add(notifier.Event{Kind: notifier.KindStatus, RunID: "r", TaskID: "sync", Call: int64(1 + attempt%2), Attempt: attempt + 1, Status: notifier.StatusFailed})
	}
	if kept := len(feed.joined.Tasks[0].Attempts()); kept > 0 {
		t.Errorf("the feed keeps %d attempts; want none", kept)
	}
}

func TestFeed_keeps_no_task_for_a_single_call(t *testing.T) {
	t.Parallel()
	var feed Feed
	for _, ev := range parseEvents("1 fetch RUNNING, 1 fetch SUCCESS final, 1 store RUNNING") {
		feed.Add(ev)
	}
	if kept := len(feed.joined.Tasks); kept > 0 {
		t.Errorf("the feed keeps %d tasks; want none", kept)
	}
}

func TestFeed_ends_a_failing_call_so_that_a_Workflow_shows_its_failure(t *testing.T) {
	t.Parallel()
	feed, shown := Feed{KeepsAll: true}, notifier.Workflow{}
	for _, ev := range parseEvents("1 mail PENDING round1 1, 1 mail FAILED 1, 1 mail SUCCESS final round1 2, 1 - FAILED final") {
		for _, told := range feed.Add(ev) {
			if told.Call == 1 && told.Final && told.Round != 1 {
				t.Errorf("got the end %+v; want it in round 1", told)
			}
			shown.Apply(told)
		}
	}
	if got := shown.Tasks[0].Status; got != notifier.StatusFailed {
		t.Errorf("got %s; want FAILED", got)
	}
}

func TestFeed_joins_overlapping_calls_that_have_the_default_name(t *testing.T) {
	t.Parallel()
	var feed Feed
	var last notifier.Event
	for _, ev := range parseEvents("1 Mail FAILED final round1 1, 1 Mail SUCCESS final round1 2") {
		ev.ActivityType = ev.TaskID
		told := feed.Add(ev)
		last = told[len(told)-1]
	}
	if last.Status != notifier.StatusFailed || last.Call != 1 || last.ActivityType != "Mail" {
		t.Errorf("got %+v last; want the failure of the first call", last)
	}
}
