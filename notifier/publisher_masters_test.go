package notifier

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Many workflows are on the master that hangs, which also has the index, and their events overflow the buffer.
func TestPublisher_neither_delays_nor_drops_events_for_a_master_because_another_is_away(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const linger, rounds = 10 * time.Millisecond, 1000
		s := newTestSink()
		s.hangs = map[string]bool{"away": true, "index": true}
		p := testPublisher(t, s, PublisherOptions{Buffer: 1000, Linger: linger})
		for round := range rounds {
			id := fmt.Sprint("up/", round)
			mustPublish(t, p, progress(id, "a"), progress(id, "a"))
			mustPublish(t, p, status(fmt.Sprint("away/", round%100), fmt.Sprint(round), 1, StatusRunning), progress("away/0", "a"))
			<-time.After(2 * linger)
			expect(t, s.appended(t, id), []string{"a progress", "a progress"})
		}

		s.set(func() { s.hangs = nil })
		mustFlush(t, p)
		if got := s.appended(t, "away/99"); !slices.Contains(got, "999 RUNNING") {
			t.Errorf("got %q after the master's return; want the newest status among them", got)
		}
		<-time.After(time.Minute)
		s.set(func() {
			if !s.active["up/0"] {
				t.Error("the index lacks a workflow that began while it was away")
			}
		})
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

// Redis answers, but refuses each append.
func TestPublisher_keeps_the_newest_statuses_while_memory_is_full(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const workflows, rounds = 300, 50
		s := newTestSink()
		p := testPublisher(t, s, PublisherOptions{Buffer: 700})
		s.set(func() {
			for w := range workflows {
				s.refuse[fmt.Sprint(w)] = replyError("OOM command not allowed when used memory > 'maxmemory'.")
			}
		})
		for attempt := range int32(rounds) {
			for w := range workflows {
				mustPublish(t, p, status(fmt.Sprint(w), "a", attempt, StatusRunning), progress(fmt.Sprint(w), "a"))
			}
			<-time.After(time.Second)
		}
		for w := range workflows {
			mustPublish(t, p, final(fmt.Sprint(w), "a", StatusSuccess))
		}
		s.set(func() { clear(s.refuse) })
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		for w := range workflows {
			if got := s.appended(t, fmt.Sprint(w)); got[len(got)-1] != "a SUCCESS" {
				t.Fatalf("got %q for workflow %d; want its last status at the end", got, w)
			}
		}
	})
}

func TestPublisher_sends_the_events_of_many_workflows_in_one_round_trip(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{Linger: time.Second})
	publishToAll := func() {
		for w := range 20 {
			mustPublish(t, p, progress(fmt.Sprint(w), "a"))
		}
		mustFlush(t, p)
	}
	publishToAll() // loads the script, and writes the index
	roundTrips := new(commands)
	client.AddHook(roundTrips)
	publishToAll()
	if n := roundTrips.Load(); n != 1 {
		t.Errorf("got %d round trips; want 1", n)
	}
}

func TestIndex_lists_a_failure_for_as_long_as_its_log(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p, h := openPublisher(t, client, PublisherOptions{}), openHub(t, client, SubscriberOptions{})
	for _, end := range []Status{StatusSuccess, StatusFailed, StatusTimedOut, StatusCanceled} {
		mustPublish(t, p, final(string(end), "", end))
	}
	mustFlush(t, p)
	server.FastForward(23 * time.Hour)
	failed, _ := server.ZMembers(h.log.space.Failed())
	slices.Sort(failed)
	expect(t, failed, []string{"FAILED", "TIMED_OUT"})
}
