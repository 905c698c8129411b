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
	sub := b.open(tb, defaultLog).subscribe("wf")
	const publishers, n = 4, 80
	var all sync.WaitGroup
	for i := range publishers {
		p := b.OpenPublisher(tb, notifier.PublisherOptions{})
		all.Go(func() {
			for k := range n {
				_ = p.Publish(numberedEvent("wf", i*n+k)) // the check below detects a lost event
			}
			if err := errors.Join(p.Close(tb.Context()), p.Close(tb.Context())); err != nil {
				tb.Errorf("close: %v", err)
			}
			if err := p.Publish(numberedEvent("wf", 0)); !errors.Is(err, notifier.ErrClosed) {
				tb.Errorf("publish after close: %v; want ErrClosed", err)
			}
		})
	}
	all.Wait()
	var next [publishers]int
	for _, ev := range sub.receive(publishers * n) {
		var number int
		must(tb, json.Unmarshal(ev.Data, &number))
		publisher, position := number/n, number%n
		if position != next[publisher] {
			tb.Fatalf("got event %d of publisher %d; want %d", position, publisher, next[publisher])
		}
		next[publisher]++
		if ev.WorkflowID != "wf" || ev.RunID != "run-1" || ev.TaskID != "task" || ev.Attempt != 1 || time.Since(ev.Time) > testTimeout {
			tb.Fatalf("got the event %+v; want all its fields", ev)
		}
	}
}

func beginsWithSnapshot(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, shortLog)
	timedOut := taskEvent("over", 0, notifier.StatusTimedOut)
	timedOut.Final = true
	for _, ev := range []notifier.Event{
		taskEvent("late", 1, notifier.StatusRunning), taskEvent("late", 0, notifier.StatusPending),
		taskEvent("zombie", 2, notifier.StatusRunning), taskEvent("zombie", 1, notifier.StatusSuccess),
		timedOut, taskEvent("over", 3, notifier.StatusSuccess),
		{WorkflowID: "wf", RunID: "run-1", Status: notifier.StatusRunning},
	} {
		ev.Reason = fmt.Sprintf("%s of attempt %d", ev.Status, ev.Attempt)
		p.publish(ev) // each event separately
	}
	p.publishNumbers(0, 20) // removes the events above from the log
	sub := p.subscribe("wf")
	events := sub.want("late RUNNING", "zombie RUNNING", "over TIMED_OUT", " RUNNING")
	for i, attempt := range []int{1, 2, 0, 0} {
		wantEqual(tb, "details", events[i].Reason, fmt.Sprintf("%s of attempt %d", events[i].Status, attempt))
		wantEqual(tb, "snapshot", events[i].Snapshot, true)
	}
	p.publish(taskEvent("late", 1, notifier.StatusFailed))
	live := sub.want("late FAILED")[0]
	if live.Snapshot || live.Previous != notifier.StatusRunning {
		tb.Fatalf("got the event %+v after the snapshot", live)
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
	old := first.receive(1)[0]
	p.publishNumbers(0, 10)
	seen := first.wantNumbers(0, 10)[9]
	p.publishNumbers(10, 20)
	p.subscribe("wf", notifier.FromStart()).wantNumbers(4, 20)
	sub := p.subscribe("wf", notifier.After(seen.Epoch, seen.ID))
	p.publishNumbers(20, 21)
	sub.wantNumbers(10, 21)
	trimmed := p.subscribe("wf", notifier.After(old.Epoch, old.ID))
	trimmed.want("gap: "+notifier.GapTrimmed, "a SUCCESS")
	trimmed.wantNumbers(5, 21)
}

func reportsLostLog(tb testing.TB, b PubSubBackend) {
	p := b.open(tb, defaultLog)
	sub := p.subscribe("wf")
	p.publish(taskEvent("a", 1, notifier.StatusRunning))
	before := sub.receive(1)[0]
	p.subscribe("wf", notifier.After("another-epoch", 7)).want("gap: "+notifier.GapRestarted, "a RUNNING")
	b.Flush(tb)
	p.publish(taskEvent("a", 1, notifier.StatusSuccess))
	after := sub.want("gap: "+notifier.GapRestarted, "a SUCCESS")[1]
	if after.Epoch == before.Epoch || after.ID <= before.ID {
		tb.Fatalf("got epoch %q and id %d after the flush, and %q and %d before it", after.Epoch, after.ID, before.Epoch, before.ID)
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
		wantEqual(tb, "workflow", sub.wantNumbers(len(id), len(id)+1)[0].WorkflowID, id)
	}
}
