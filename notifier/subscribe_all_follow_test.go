package notifier

import (
	"fmt"
	"testing"
	"time"
)

// followOne subscribes to all workflows, of which "w" runs. The third result ends the subscription to "w", as if
// it had not been listed for long. It calls a function that makes All list the ids.
func followOne(t *testing.T, opts ...SubscribeOption) (p *BackgroundPublisher, all *All, unlist func(list func())) {
	t.Helper()
	server, client := embedded(t)
	p = openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{CheckEvery: time.Hour, StatusEvery: 10 * time.Millisecond})
	h.listEvery = 0
	mustPublish(t, p, status("w", "", 0, StatusRunning))
	mustFlush(t, p)
	all, err := h.SubscribeAll(t.Context(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	expect(t, receiveAll(t, all, 1), []string{"r RUNNING of a snapshot"})
	return p, all, func(list func()) {
		t.Helper()
		mustFlush(t, p)
		server.Del(h.log.space.Active())
		server.Del(h.log.space.Ended())
		eventually(t, "the subscription is closed", func() bool {
			list() // again, since a late message opens it again
			return server.PubSubNumSub("workflow:w")["workflow:w"] == 0
		})
	}
}

func run(id string, s Status, end bool) Event {
	ev := status("w", "", 0, s)
	ev.RunID, ev.Final = id, end
	return ev
}

// receiveAll returns the next n events of any workflow as "run STATUS".
func receiveAll(t *testing.T, all *All, n int) (got []string) {
	t.Helper()
	for range n {
		ev := nextOfAll(t, all)
		what := ev.RunID + " " + string(ev.Status)
		switch {
		case ev.Kind == KindGap:
			what = "gap " + ev.Reason
		case ev.Snapshot:
			what += " of a snapshot"
		}
		got = append(got, what)
	}
	return got
}

// When a workflow id is used again, its events continue after the last one that was delivered, without
// repeats and without a snapshot.
func TestSubscribeAll_resumes_a_workflow_id_that_was_not_listed(t *testing.T) {
	t.Parallel()
	p, all, unlist := followOne(t)
	mustPublish(t, p, run("r", StatusSuccess, true))
	expect(t, receiveAll(t, all, 1), []string{"r SUCCESS"})
	for n := range 3 {
		unlist(all.ids.requestRead)
		id := fmt.Sprint("again ", n)
		mustPublish(t, p, run(id, StatusRunning, false), run(id, StatusFailed, true))
		expect(t, receiveAll(t, all, 2), []string{id + " RUNNING", id + " FAILED"})
	}
}

func TestSubscribeAll_forgets_a_workflow_id_while_another_publishes(t *testing.T) {
	t.Parallel()
	p, _, unlist := followOne(t)
	unlist(func() { mustPublish(t, p, progress("busy", "a")) })
}

func TestSubscribeAll_delivers_an_end_from_the_status_source(t *testing.T) {
	t.Parallel()
	source := new(fakeSource)
	source.set(final("w", "", StatusFailed), final("w", "a", StatusCanceled))
	_, all, _ := followOne(t, WithStatusSource(source))
	expect(t, receiveAll(t, all, 2), []string{"r FAILED", "r CANCELED"})
}

// The consumer is so slow that the workflow leaves the index before its events are taken.
//
// Promise: Subscribers that miss events get a gap event and the present statuses
func TestSubscribeAll_keeps_the_events_of_an_ended_workflow_for_a_slow_consumer(t *testing.T) {
	t.Parallel()
	const tasks = 100 // more than the channels to the consumer hold
	for name, buffer := range map[string]int{"they wait in memory": 1024, "they wait in the log": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, client := embedded(t)
			p := openPublisher(t, client, PublisherOptions{})
			h := openHub(t, client, SubscriberOptions{Buffer: buffer})
			h.listEvery = 0
			all, err := h.SubscribeAll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			var want []string
			for n := range tasks {
				mustPublish(t, p, status("w", fmt.Sprint(n), 1, StatusRunning))
				mustFlush(t, p)
				want = append(want, "r RUNNING")
			}
			mustPublish(t, p, final("w", "", StatusSuccess))
			mustFlush(t, p)
			want = append(want, "r SUCCESS")

			// Only a listing tells All of this id.
			awaitListing := func(id string) {
				t.Helper()
				client.ZAdd(t.Context(), h.log.space.Active(), listedAt(time.Now(), id))
				eventually(t, "the ids are listed", func() bool {
					all.ids.requestRead()
					return server.PubSubNumSub("workflow:" + id)["workflow:"+id] == 1
				})
			}
			awaitListing("first")
			server.Del(h.log.space.Ended())
			awaitListing("second")
			awaitListing("third")

			expect(t, receiveAll(t, all, len(want)), want)
			eventually(t, "the subscription is closed after its last event", func() bool {
				all.ids.requestRead()
				return server.PubSubNumSub("workflow:w")["workflow:w"] == 0
			})
		})
	}
}

// The subscription could not reach Redis for minutes, so it got no message, and listed nothing.
func TestSubscribeAll_finds_a_workflow_that_ended_long_before_the_connection_returned(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
	mustPublish(t, p, status("w", "", 0, StatusRunning), final("w", "", StatusSuccess))
	mustFlush(t, p)
	client.ZAdd(t.Context(), h.log.space.Ended(), listedAt(ago(5*time.Minute), "w"))

	all := newAll(t.Context(), h, subscribeSettings{}, ago(time.Hour))
	all.listed = ago(10 * time.Minute)
	if err := all.list(); err != nil {
		t.Fatal(err)
	}
	expect(t, receiveAll(t, all, 2), []string{"r RUNNING", "r SUCCESS"})
}
