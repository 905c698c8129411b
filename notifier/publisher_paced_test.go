package notifier

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// recordingPublisher records its events.
type recordingPublisher struct {
	mu        sync.Mutex
	published []string
}

func (p *recordingPublisher) Publish(ev Event) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.published = append(p.published, fmt.Sprint(ev.TaskID, " ", ev.Status, string(ev.Data)))
	return nil
}

func (*recordingPublisher) checkEvent(ev *Event) error { return ev.check(100) }

// take returns the events since the last call.
func (p *recordingPublisher) take() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	published := p.published
	p.published = nil
	return published
}

func TestPace_limits_progress_and_passes_the_last_event_on(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		next := new(recordingPublisher)
		p := Pace(next, time.Second)
		progress := func(task string, n int) Event {
			return Event{Kind: KindProgress, WorkflowID: "w", TaskID: task, Data: json.RawMessage(fmt.Sprint(n))}
		}
		want := func(what string, published ...string) {
			t.Helper()
			synctest.Wait()
			if got := next.take(); !slices.Equal(got, published) {
				t.Errorf("%s: got %q; want %q", what, got, published)
			}
		}
		publish := func(ev Event) {
			t.Helper()
			if err := p.Publish(ev); err != nil {
				t.Error(err)
			}
		}
		for n := range 5 {
			publish(progress("a", n))
		}
		publish(progress("b", 7))
		want("the first event of each task immediately", "a 0", "b 7")
		<-time.After(time.Second)
		want("the last event after the interval", "a 4")
		publish(progress("a", 10))
		<-time.After(time.Second - 1)
		want("nothing in the interval that the last event has started")
		<-time.After(1)
		want("the next event after that interval", "a 10")
		<-time.After(time.Hour)
		want("nothing more")
		publish(progress("a", 5))
		publish(progress("a", 6))
		publish(Event{Kind: KindStatus, WorkflowID: "w", TaskID: "a", Status: StatusSuccess})
		want("before another event of its task", "a 5", "a 6", "a SUCCESS")
		publish(progress("b", 8))
		publish(progress("b", 9))
		p.Flush()
		want("at the end", "b 8", "b 9")
		publish(progress("c", 1))
		bad := progress("c", 2)
		bad.Data = json.RawMessage("{")
		if err := p.Publish(bad); !errors.Is(err, ErrInvalidEvent) {
			t.Errorf("an invalid event within the interval: got %v; want ErrInvalidEvent", err)
		}
		<-time.After(time.Hour)
		want("without the invalid event", "c 1")
	})
}

// The attempt fails during an outage, within the interval after its last progress.
func TestPace_keeps_progress_before_the_end_of_its_attempt_through_an_outage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTestSink()
		s.hang = true
		p := testPublisher(t, s, PublisherOptions{})
		paced := Pace(p, time.Second)
		mustPublish(t, paced, progress("w", "a"))
		<-time.After(time.Minute)
		mustPublish(t, paced, progress("w", "a"), progress("w", "a"))
		paced.Flush()
		mustPublish(t, p, status("w", "a", 1, StatusFailed))
		s.set(func() { s.hang = false })
		<-time.After(time.Minute)
		expect(t, s.appended(t, "w"), []string{"a progress", "a progress", "a progress", "a FAILED"})
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

// Tasks of different workflows are paced separately, even if they have the same name.
func TestPace_keeps_the_last_progress_of_each_workflow(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p, h := openPublisher(t, client, PublisherOptions{}), openHub(t, client, SubscriberOptions{})
	paced, ids := Pace(p, time.Hour), []string{"a", "b", "c"}
	for _, done := range []string{"50", "100"} {
		for _, id := range ids {
			mustPublish(t, paced, Event{Kind: KindProgress, WorkflowID: id, TaskID: "upload", Data: json.RawMessage(done)})
		}
	}
	paced.Flush()
	mustFlush(t, p)
	var got []string
	for _, id := range ids {
		events, err := h.Read(t.Context(), id, 0, 0)
		must(t, err)
		for _, ev := range events {
			got = append(got, fmt.Sprintf("%s %s", id, ev.Data))
		}
	}
	expect(t, got, []string{"a 50", "a 100", "b 50", "b 100", "c 50", "c 100"})
}
