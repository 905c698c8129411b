package notifier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestSubscription_ends_with_a_reason(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	h := openHub(t, client, SubscriberOptions{})
	cause := errors.New("the caller canceled")
	ctx, cancel := context.WithCancelCause(t.Context())
	canceled, err := h.Subscribe(ctx, "w")
	if err != nil {
		t.Fatal(err)
	}
	closed, last := mustSubscribe(t, h, "w"), mustSubscribe(t, h, "w")
	for _, test := range []struct {
		subscription *Subscription
		end          func()
		want         error
	}{
		{closed, closed.Close, nil},
		{canceled, func() { cancel(cause) }, cause},
		{last, func() { _ = h.Close() }, ErrClosed},
	} {
		test.end()
		ev, open := <-test.subscription.Events()
		if open || !errors.Is(test.subscription.Err(), test.want) {
			t.Errorf("got the event %+v and the reason %v; want the end by %v", ev, test.subscription.Err(), test.want)
		}
	}
	if _, err := h.Subscribe(t.Context(), "w"); !errors.Is(err, ErrClosed) {
		t.Errorf("subscribe after close: got %v; want ErrClosed", err)
	}
}

// The others get all events. The slow one gets what the log still has, after a gap.
func TestSubscription_that_is_slow_delays_no_other_and_gets_a_gap(t *testing.T) {
	t.Parallel()
	const n = 200
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{LogLength: 16})
	h := openHub(t, client, SubscriberOptions{Buffer: 4})
	slow, quick := mustSubscribe(t, h, "w"), mustSubscribe(t, h, "w")
	if connections := server.PubSubNumSub("workflow:w")["workflow:w"]; connections != 1 {
		t.Errorf("got %d connections; want 1", connections)
	}
	for i := range int32(n) {
		ev := progress("w", "a")
		ev.Attempt = i
		mustPublish(t, p, ev)
		mustFlush(t, p)
		if ev := nextOf(t, quick); ev.Attempt != i {
			t.Fatalf("got attempt %d; want %d", ev.Attempt, i)
		}
	}

	gaps := 0
	afterGap := false
	for next := int32(0); next < n; {
		ev := nextOf(t, slow)
		if ev.Kind == KindGap {
			gaps++
			afterGap = true
			continue
		}
		skipped := ev.Attempt > next
		if ev.Attempt < next || (skipped && !afterGap) {
			t.Fatalf("got attempt %d after %d, without a gap", ev.Attempt, next-1)
		}
		next = ev.Attempt + 1
		afterGap = false
	}
	if gaps == 0 {
		t.Error("got no gap for the missed events")
	}
}

func TestSubscription_does_not_see_how_another_one_changes_its_event(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	h := openHub(t, client, SubscriberOptions{})
	first, second := mustSubscribe(t, h, "w"), mustSubscribe(t, h, "w")
	ev := progress("w", "a")
	ev.Data, ev.Wait = []byte("1"), &Wait{Lock: "customer"}
	mustPublish(t, openPublisher(t, client, PublisherOptions{}), ev)

	redacted := nextOf(t, first)
	redacted.Data[0], redacted.Wait.Lock = '0', ""
	if got := nextOf(t, second); string(got.Data) != "1" || got.Wait.Lock != "customer" {
		t.Errorf("got %s and %+v; want what was published", got.Data, got.Wait)
	}
}

func TestPublish_and_Subscribe_refuse_invalid_input(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{MaxDataBytes: 100})
	h := openHub(t, client, SubscriberOptions{})
	for field, change := range map[string]func(*Event){
		"workflow_id": func(ev *Event) { ev.WorkflowID = strings.Repeat("x", 10_000) },
		"task_id":     func(ev *Event) { ev.TaskID = strings.Repeat("x", 10_000) },
		"reason":      func(ev *Event) { ev.Reason = "\xff" },
		"kind":        func(ev *Event) { ev.Kind = "other" },
		"status":      func(ev *Event) { ev.Status = "" },
		"attempt":     func(ev *Event) { ev.Attempt = -1 },
		"data is 102": func(ev *Event) { ev.Data = json.RawMessage(`"` + strings.Repeat("x", 100) + `"`) },
		"data is not": func(ev *Event) { ev.Data = json.RawMessage(`{`) },
	} {
		ev := status("w", "a", 1, StatusRunning)
		change(&ev)
		err := p.Publish(ev)
		if !errors.Is(err, ErrInvalidEvent) || !strings.Contains(err.Error(), field) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v; want ErrInvalidEvent with %q", err, field)
		}
	}
	for _, id := range []string{"", "\xff", strings.Repeat("x", 10_000)} {
		if _, err := h.Subscribe(t.Context(), id); !errors.Is(err, ErrInvalidOptions) {
			t.Errorf("workflow id %.10q: got %v; want ErrInvalidOptions", id, err)
		}
	}
	if _, err := h.Subscribe(t.Context(), "w", After("", -1)); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("event id -1: got %v; want ErrInvalidOptions", err)
	}
}

// After each gap, the snapshot in Redis has the tasks that the subscription has delivered before.
//
// Promise: events-once
func TestSubscription_that_is_slow_gets_the_status_of_each_task_once(t *testing.T) {
	t.Parallel()
	const rounds, tasksPerRound = 3, 100
	_, client := embedded(t)
	h := openHub(t, client, SubscriberOptions{Buffer: 4})
	slow, quick := mustSubscribe(t, h, "w"), mustSubscribe(t, h, "w")
	got := make(map[string]bool)
	gaps := 0
	for round := range rounds {
		p := openPublisher(t, client, PublisherOptions{LogLength: 16}) // the log forgets the earlier ones
		for task := range tasksPerRound {
			mustPublish(t, p, final("w", fmt.Sprint(round, "/", task), StatusSuccess))
			nextOf(t, quick)
		}
		for len(got) < (round+1)*tasksPerRound {
			ev := nextOf(t, slow)
			if ev.Kind == KindGap {
				gaps++
				continue
			}
			if got[ev.TaskID] {
				t.Fatalf("got task %s a second time, after %d gaps", ev.TaskID, gaps)
			}
			got[ev.TaskID] = true
		}
	}
	if gaps < rounds {
		t.Errorf("got %d gaps; want one in each of %d rounds", gaps, rounds)
	}
}

// The reply to an append was lost. When the subscription reads the log, that has only the second copy.
func TestSubscription_leaves_out_a_repeated_entry_whose_first_copy_was_trimmed(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{CheckEvery: time.Hour})
	s, k := mustSubscribe(t, h, "w"), eventKeys(t, "w")
	mustPublish(t, p, progress("w", "once"))
	expect(t, receive(t, s, 1), []string{"once RUNNING"})
	client.Incr(t.Context(), k.Seq)
	client.RPush(t.Context(), k.Log, client.LPop(t.Context(), k.Log).Val())
	mustPublish(t, p, progress("w", "next"))
	expect(t, receive(t, s, 1), []string{"next RUNNING"})
}

// Promise: gap-event
func TestSubscription_that_resumes_after_its_log_is_gone_gets_a_gap(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, status("w", "a", 1, StatusRunning))
	mustFlush(t, p)
	last := nextOf(t, mustSubscribe(t, openHub(t, client, SubscriberOptions{}), "w", FromStart()))
	mustPublish(t, p, status("w", "a", 1, StatusSuccess))
	mustFlush(t, p)
	server.FlushAll()

	resumed := mustSubscribe(t, openHub(t, client, SubscriberOptions{}), "w", After(last.Epoch, last.ID))
	mustPublish(t, p, status("w", "b", 1, StatusRunning))
	expect(t, receive(t, resumed, 1), []string{"gap " + GapRestarted})
	expect(t, receive(t, resumed, 1), []string{"b RUNNING"})
}

// The workflow has ended, so no later log tells the subscription.
func TestSubscription_that_is_behind_when_its_log_goes_gets_a_gap(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	hub := openHub(t, client, SubscriberOptions{Buffer: 1})
	slow, quick := mustSubscribe(t, hub, "w"), mustSubscribe(t, hub, "w")
	const published = 100
	for task := range published {
		mustPublish(t, p, status("w", strconv.Itoa(task), 1, StatusRunning))
		nextOf(t, quick)
	}
	server.FlushAll()

	for range published {
		if ev := nextOf(t, slow); ev.Kind == KindGap {
			expect(t, []string{ev.Reason}, []string{GapRestarted})
			return
		}
	}
	t.Error("the slow subscription got every event; want it to have fallen behind")
}
