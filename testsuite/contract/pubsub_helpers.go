package contract

import (
	"fmt"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// taskEvent returns a status event of a task of the workflow "wf".
func taskEvent(task string, attempt int32, s notifier.Status) notifier.Event {
	return notifier.Event{Kind: notifier.KindStatus, WorkflowID: "wf", RunID: "run-1", TaskID: task, Attempt: attempt, Status: s}
}

// numberedEvent returns a progress event with the number n as its data.
func numberedEvent(workflow string, n int) notifier.Event {
	return notifier.Event{
		Kind: notifier.KindProgress, WorkflowID: workflow, RunID: "run-1", TaskID: "task", Attempt: 1,
		Status: notifier.StatusRunning, Data: fmt.Appendf(nil, "%d", n),
	}
}

// pubSub is a publisher and a subscriber of one process. Its methods fail the test if a call does
// not have the expected result.
type pubSub struct {
	PubSubPublisher
	subscriber PubSubSubscriber
	tb         testing.TB
}

// These are the lengths of the log, in events.
const (
	defaultLog = 0
	shortLog   = 16
)

// open opens a publisher and a subscriber.
func (b PubSubBackend) open(tb testing.TB, logLength int) pubSub {
	tb.Helper()
	return pubSub{
		PubSubPublisher: b.OpenPublisher(tb, notifier.PublisherOptions{LogLength: logLength}),
		subscriber:      b.OpenSubscriber(tb, notifier.SubscriberOptions{}),
		tb:              tb,
	}
}

// publish returns when Redis has the events.
func (p pubSub) publish(events ...notifier.Event) {
	p.tb.Helper()
	for _, ev := range events {
		must(p.tb, p.Publish(ev))
	}
	must(p.tb, p.Flush(p.tb.Context()))
}

// numbers are the numbers from first to last, both included.
type numbers struct{ first, last int }

// publishNumbers publishes numbered events of the workflow "wf".
func (p pubSub) publishNumbers(all numbers) {
	p.tb.Helper()
	var events []notifier.Event
	for n := all.first; n <= all.last; n++ {
		events = append(events, numberedEvent("wf", n))
	}
	p.publish(events...)
}

func (p pubSub) subscribe(workflow string, opts ...notifier.SubscribeOption) subscription {
	p.tb.Helper()
	sub, err := p.subscriber.Subscribe(p.tb.Context(), workflow, opts...)
	must(p.tb, err)
	p.tb.Cleanup(sub.Close)
	return subscription{sub, p.tb}
}

type subscription struct {
	*notifier.Subscription
	tb testing.TB
}

// next waits for the next event.
func (s subscription) next() notifier.Event {
	s.tb.Helper()
	return s.receive(1)[0]
}

// receive waits for the next n events, and checks their order.
func (s subscription) receive(n int) []notifier.Event {
	s.tb.Helper()
	events := make([]notifier.Event, 0, n)
	timeout := time.After(testTimeout)
	for i := range n {
		select {
		case ev, ok := <-s.Events():
			if !ok {
				s.tb.Fatalf("the subscription ended after %d of %d events: %v", i, n, s.Err())
			}
			if i > 0 && !mayFollow(events[i-1], ev) {
				s.tb.Fatalf("got epoch %q and id %d after %q and %d", ev.Epoch, ev.ID, events[i-1].Epoch, events[i-1].ID)
			}
			events = append(events, ev)
		case <-timeout:
			s.tb.Fatalf("got %d of %d events", i, n)
		}
	}
	return events
}

// mayFollow reports whether a subscription may deliver next after previous. Except around a gap,
// ids increase within one epoch. In a snapshot, a status that the log no longer has comes without
// an id.
func mayFollow(previous, next notifier.Event) bool {
	if previous.Kind == notifier.KindGap || next.Kind == notifier.KindGap {
		return true
	}
	sameEpoch := next.Epoch != "" && next.Epoch == previous.Epoch
	olderThanLog := next.Snapshot && next.ID == 0
	return sameEpoch && (next.ID > previous.ID || olderThanLog)
}

// want receives events and compares them with the given ones, written "task STATUS", "gap: reason"
// or, for a numbered event, its number.
func (s subscription) want(all ...string) []notifier.Event {
	s.tb.Helper()
	events := s.receive(len(all))
	got := make([]string, len(events))
	for i, ev := range events {
		switch ev.Kind {
		case notifier.KindGap:
			got[i] = "gap: " + ev.Reason
		case notifier.KindProgress:
			got[i] = string(ev.Data)
		default:
			got[i] = ev.TaskID + " " + string(ev.Status)
		}
	}
	wantEqual(s.tb, "events", got, all)
	return events
}

// wantNumbers receives numbered events, and returns the last one.
func (s subscription) wantNumbers(all numbers) notifier.Event {
	s.tb.Helper()
	var texts []string
	for n := all.first; n <= all.last; n++ {
		texts = append(texts, fmt.Sprint(n))
	}
	events := s.want(texts...)
	return events[len(events)-1]
}
