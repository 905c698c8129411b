package contract

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

func deliversInOrder(tb testing.TB, b PubSubBackend) {
	const publishers, eventsOfEach = 4, 80
	sub := b.open(tb, defaultLog).subscribe("wf")
	var all sync.WaitGroup
	for i := range publishers {
		p := b.OpenPublisher(tb, notifier.PublisherOptions{})
		all.Go(func() {
			for position := range eventsOfEach {
				_ = p.Publish(numberedEvent("wf", i*eventsOfEach+position)) // the check below detects a lost event
			}
			closeAndWantClosed(tb, p)
		})
	}
	all.Wait()

	var next [publishers]int
	for _, ev := range sub.receive(publishers * eventsOfEach) {
		var number int
		must(tb, json.Unmarshal(ev.Data, &number))
		publisher, position := number/eventsOfEach, number%eventsOfEach
		wantEqual(tb, fmt.Sprint("next event of publisher ", publisher), position, next[publisher])
		next[publisher]++

		hasItsTask := ev.WorkflowID == "wf" && ev.RunID == "run-1" && ev.TaskID == "task" && ev.Attempt == 1
		if !hasItsTask || time.Since(ev.Time) > testTimeout {
			tb.Fatalf("got the event %+v; want all its fields", ev)
		}
	}
}

// closeAndWantClosed closes a publisher twice, and fails the test unless it then rejects events.
func closeAndWantClosed(tb testing.TB, p PubSubPublisher) {
	tb.Helper()
	for range 2 {
		if err := p.Close(tb.Context()); err != nil {
			tb.Errorf("close: %v", err)
		}
	}
	err := p.Publish(numberedEvent("wf", 0))
	if !errors.Is(err, notifier.ErrClosed) {
		tb.Errorf("publish after close: got %v; want ErrClosed", err)
	}
}

func startsWithSnapshot(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, shortLog)
	timedOut := taskEvent("over", 0, notifier.StatusTimedOut)
	timedOut.Final = true
	for _, ev := range []notifier.Event{
		taskEvent("late", 1, notifier.StatusRunning),
		taskEvent("late", 0, notifier.StatusPending), // arrives after its attempt started
		taskEvent("zombie", 2, notifier.StatusRunning),
		taskEvent("zombie", 1, notifier.StatusSuccess), // belongs to an earlier attempt
		timedOut,
		taskEvent("over", 3, notifier.StatusSuccess), // arrives after the final event
		{WorkflowID: "wf", RunID: "run-1", Status: notifier.StatusRunning},
	} {
		ev.Reason = fmt.Sprintf("%s of attempt %d", ev.Status, ev.Attempt)
		p.publish(ev) // each event separately
	}
	p.publishNumbers(numbers{first: 0, last: 19}) // removes the events above from the log

	sub := p.subscribe("wf")
	events := sub.want("late RUNNING", "zombie RUNNING", "over TIMED_OUT", " RUNNING")
	for i, attempt := range []int{1, 2, 0, 0} {
		wantEqual(tb, "details", events[i].Reason, fmt.Sprintf("%s of attempt %d", events[i].Status, attempt))
		wantEqual(tb, "snapshot", events[i].Snapshot, true)
	}

	p.publish(taskEvent("late", 1, notifier.StatusFailed))
	live := sub.want("late FAILED")[0]
	if live.Snapshot || live.Previous != notifier.StatusRunning {
		tb.Fatalf("got the event %+v after the snapshot; want a live one that follows RUNNING", live)
	}
}

func missesNothing(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, defaultLog)
	const n = 120
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for i := range n {
			_ = p.Publish(taskEvent(fmt.Sprint(i), 1, notifier.StatusRunning))
		}
	})
	defer publishing.Wait()
	for range 5 { // each subscription gets every task once
		sub := p.subscribe("wf")
		seen := make(map[string]bool)
		for _, ev := range sub.receive(n) {
			seen[ev.TaskID] = true
		}
		wantEqual(tb, "number of tasks", len(seen), n)
		sub.Close()
	}
}

func replaysLog(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, shortLog)
	first := p.subscribe("wf", notifier.FromStart())
	p.publish(taskEvent("a", 1, notifier.StatusSuccess))
	status := first.next()
	p.publishNumbers(numbers{first: 1, last: 10})
	tenth := first.wantNumbers(numbers{first: 1, last: 10})
	p.publishNumbers(numbers{first: 11, last: 20})

	fromStart := p.subscribe("wf", notifier.FromStart())
	fromStart.wantNumbers(numbers{first: 21 - shortLog, last: 20})

	afterTenth := p.subscribe("wf", notifier.After(tenth.Epoch, tenth.ID))
	p.publish(numberedEvent("wf", 21))
	afterTenth.wantNumbers(numbers{first: 11, last: 21})

	afterTrimmed := p.subscribe("wf", notifier.After(status.Epoch, status.ID))
	afterTrimmed.want("gap: "+notifier.GapTrimmed, "a SUCCESS")
	afterTrimmed.wantNumbers(numbers{first: 22 - shortLog, last: 21})
}

func reportsLostLog(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, defaultLog)
	sub := p.subscribe("wf")
	p.publish(taskEvent("a", 1, notifier.StatusRunning))
	before := sub.next()

	fromAnotherLog := p.subscribe("wf", notifier.After("another-epoch", 7))
	fromAnotherLog.want("gap: "+notifier.GapRestarted, "a RUNNING")

	b.Flush(tb)
	p.publish(taskEvent("a", 1, notifier.StatusSuccess))
	after := sub.want("gap: "+notifier.GapRestarted, "a SUCCESS")[1]
	if after.Epoch == before.Epoch || after.ID <= before.ID {
		tb.Fatalf("got epoch %q and id %d after the flush; want another epoch than %q, and an id above %d", after.Epoch, after.ID, before.Epoch, before.ID)
	}
}

func keepsWorkflowsApart(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, defaultLog)
	subs := map[string]subscription{}
	for _, id := range []string{
		"a", "a:b", "a%3Ab", "{a}", "a}{b", "workflow:a", "*", "a?[bc]", "a b", "a\nb", "a\x00b", `a"b\`, "日本", "🙂",
		strings.Repeat("x", 1000),
	} {
		subs[id] = p.subscribe(id)
	}
	for id := range subs {
		p.publish(numberedEvent(id, len(id)))
	}
	for id, sub := range subs {
		ev := sub.next()
		wantEqual(tb, "workflow", ev.WorkflowID, id)
		wantEqual(tb, "kind", ev.Kind, notifier.KindProgress)
		wantEqual(tb, "data", string(ev.Data), fmt.Sprint(len(id)))
	}
}
