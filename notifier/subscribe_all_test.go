package notifier

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

func TestSubscribeAll_delivers_events_of_all_workflows(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	mustPublish(t, p, status("old", "", 0, StatusRunning))
	mustFlush(t, p)
	testinfra.Eventually(t, "it is active", func() bool { return len(active(t, h, 10)) == 1 })
	all, err := h.SubscribeAll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const workflows = 20
	for n := range workflows {
		id := fmt.Sprint("w ", n) // escaped in the channel's name
		mustPublish(t, p, status(id, "", 0, StatusRunning), status(id, "a", 1, StatusRunning))
		mustPublish(t, p, final(id, "a", StatusSuccess), final(id, "", StatusSuccess))
	}
	mustPublish(t, p, final("old", "", StatusFailed))
	ended := make(map[string]Status)
	timeout := time.After(testTimeout)
	for len(ended) < workflows+1 {
		select {
		case ev := <-all.Events():
			if before, known := ended[ev.WorkflowID]; known {
				t.Errorf("%s: got %s after the end as %s", ev.WorkflowID, ev.Status, before)
			}
			if ev.EndsWorkflow() {
				ended[ev.WorkflowID] = ev.Status
			}
		case <-timeout:
			t.Fatalf("got the ends %v; want %d", ended, workflows+1)
		}
	}
	if ended["old"] != StatusFailed || ended["w 7"] != StatusSuccess {
		t.Errorf("got the ends %v; want FAILED for old, and SUCCESS for w 7", ended)
	}
	all.Close()
	for range all.Events() { // it drains the channel
	}
	if err := all.Err(); err != nil {
		t.Errorf("after Close: got %v; want no error", err)
	}
	if _, err := h.SubscribeAll(t.Context(), After("", 7)); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("with After: got %v; want ErrInvalidOptions", err)
	}
}

// Notifications are lost with their connection. The index then shows new workflows, also ended ones.
func TestSubscribeAll_finds_workflows_without_notifications(t *testing.T) {
	t.Parallel()
	server, direct := embedded(t)
	proxy := faultproxy.Start(t, server.Addr())
	p := openPublisher(t, direct, PublisherOptions{})
	options := SubscriberOptions{CheckEvery: time.Hour, ProbeEvery: 100 * time.Millisecond, Timeout: 500 * time.Millisecond}
	h := openHub(t, through(t, proxy, nil), options)
	all, err := h.SubscribeAll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	proxy.BlackHolePresent(faultproxy.ToClient)
	mustPublish(t, p, status("brief", "", 0, StatusRunning), final("brief", "", StatusSuccess)) // in one batch
	mustFlush(t, p)
	for _, want := range []Status{StatusRunning, StatusSuccess} {
		if ev := nextOfAll(t, all); ev.WorkflowID != "brief" || ev.Status != want {
			t.Errorf("got %+v; want %s", ev, want)
		}
	}
}

func TestSubscribeAll_soon_finds_a_workflow_that_has_started_just_before_it_subscribed(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.startUnlisted("w")
	f.listAfterNextRead("w")
	ctx, cancel := context.WithTimeout(t.Context(), listEvery/3)
	defer cancel()
	all, err := f.hub.SubscribeAll(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if ev := nextOfAll(t, all); ev.WorkflowID != "w" {
		t.Errorf("got %+v, and the error %v; want an event of w", ev, all.Err())
	}
}

// During an outage, only the follower's backoff decides when the index is read again.
func TestSubscribeAll_schedules_no_second_read_after_a_failed_one(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	h := openHub(t, client, SubscriberOptions{CheckEvery: time.Hour})
	all := newAll(t.Context(), h, h.settingsOf(nil), time.Now())
	all.listAgain.Stop()
	server.SetError("ERR as planned")
	if err := all.update(mail{subscribed: true, mustRead: true, cutOff: true}); err == nil {
		t.Fatal("got no error; want that of the read")
	}
	if all.listAgain.Stop() {
		t.Error("a second read is scheduled")
	}
}

// For an id that was used before the subscription began, old events are delivered as a snapshot and new
// ones one by one.
func TestSubscribeAll_delivers_old_events_as_a_snapshot(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	mustPublish(t, p, status("w", "", 0, StatusRunning), final("w", "", StatusSuccess))
	mustFlush(t, p)
	testinfra.Eventually(t, "it has ended", func() bool { return len(active(t, h, 10)) == 0 })
	all, err := h.SubscribeAll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	again := status("w", "", 0, StatusRunning)
	again.RunID = "again"
	mustPublish(t, p, progress("w", "late"), again) // progress events have no state
	expect(t, receiveAll(t, all, 3), []string{"r SUCCESS of a snapshot", "r RUNNING", "again RUNNING"})
}

// When a workflow id is used again, its events continue after the last one that was delivered, without
// repeats and without a snapshot.
func TestSubscribeAll_resumes_a_workflow_id_that_was_not_listed(t *testing.T) {
	t.Parallel()
	p, all, unlist := followOne(t)
	mustPublish(t, p, ofRun("r", final("w", "", StatusSuccess)))
	expect(t, receiveAll(t, all, 1), []string{"r SUCCESS"})
	for n := range 3 {
		unlist(all.ids.requestRead)
		id := fmt.Sprint("again ", n)
		mustPublish(t, p, ofRun(id, status("w", "", 0, StatusRunning)), ofRun(id, final("w", "", StatusFailed)))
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
	expect(t, receiveAll(t, all, 2), []string{"r CANCELED", "r FAILED"})
}

// The consumer is so slow that the workflow leaves the index before its events are taken.
//
// Promise: gap-event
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
				testinfra.Eventually(t, "the ids are listed", func() bool {
					all.ids.requestRead()
					return server.PubSubNumSub("workflow:" + id)["workflow:"+id] == 1
				})
			}
			awaitListing("first")
			server.Del(h.log.space.Ended())
			awaitListing("second")
			awaitListing("third")

			expect(t, receiveAll(t, all, len(want)), want)
			testinfra.Eventually(t, "the subscription is closed after its last event", func() bool {
				all.ids.requestRead()
				return server.PubSubNumSub("workflow:w")["workflow:w"] == 0
			})
		})
	}
}

// stalledAll returns a subscription whose consumer has not read while 60 workflows published two events each, and
// one more outgrew its log.
func stalledAll(t *testing.T, busy int64, postponed int) *All {
	t.Helper()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{LogLength: 16})
	h := openHub(t, client, SubscriberOptions{})
	all := newAll(t.Context(), h, subscribeSettings{}, time.Now())
	all.maxBusy, all.postponed.limit = busy, postponed
	for range streamBuffer {
		all.out <- Event{WorkflowID: "unread"}
	}
	if err := all.list(); err != nil {
		t.Fatal(err)
	}

	// The test calls update in place of run, so that it knows when every message has been handled.
	announce := func(id string) {
		t.Helper()
		mustFlush(t, p)
		if err := all.update(mail{messages: []*redis.Message{{Channel: h.log.space.Channel(id)}}}); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 60 {
		id := fmt.Sprint(n)
		mustPublish(t, p, status(id, "", 0, StatusRunning), final(id, "", StatusSuccess))
		announce(id)
	}
	for n := range 20 {
		mustPublish(t, p, status("long", fmt.Sprint(n), 1, StatusRunning))
	}
	mustPublish(t, p, final("long", "", StatusSuccess))
	announce("long")

	// An id does not count as busy between its first read and its first event, so a few more may be open.
	if open := int64(len(all.workflows)); open > 3*busy {
		t.Fatalf("got %d open subscriptions; want about %d", open, busy)
	}
	h.start(all.run)
	return all
}

func TestSubscribeAll_leaves_events_in_Redis_while_its_consumer_is_stalled(t *testing.T) {
	t.Parallel()
	all := stalledAll(t, 4, maxPostponed)
	got := make(map[string][]string) // by workflow id
	for ended := 0; ended < 61; {
		ev := nextOfAll(t, all)
		got[ev.WorkflowID] = append(got[ev.WorkflowID], string(ev.Status)+ev.Reason)
		if ev.EndsWorkflow() {
			ended++
		}
	}
	for n := range 60 {
		expect(t, got[fmt.Sprint(n)], []string{"RUNNING", "SUCCESS"})
	}
	expect(t, got["long"][:1], []string{GapTrimmed})
}

func TestSubscribeAll_reports_workflows_that_it_skips_for_a_stalled_consumer(t *testing.T) {
	t.Parallel()
	all := stalledAll(t, 4, 10)
	for {
		if ev := nextOfAll(t, all); ev.Kind == KindGap && ev.WorkflowID == "" {
			return
		}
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

func TestSubscribeAll_frees_the_tasks_of_a_workflow_that_it_no_longer_follows(t *testing.T) {
	t.Parallel()
	_, all, unlist := followOne(t)
	all.hub.mu.Lock()
	reader := weak.Make(all.hub.readers["workflow:w"])
	all.hub.mu.Unlock()
	if reader.Value() == nil {
		t.Fatal("the workflow has no reader")
	}
	unlist(all.ids.requestRead)
	testinfra.Eventually(t, "the reader is freed", func() bool {
		runtime.GC()
		return reader.Value() == nil
	})
}

// followOne subscribes to all workflows, of which "w" runs. unlist removes "w" from the index and waits until All has
// closed its subscription; its argument must make All list the ids.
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
		testinfra.Eventually(t, "the subscription is closed", func() bool {
			list() // again, since a late message opens it again
			return server.PubSubNumSub("workflow:w")["workflow:w"] == 0
		})
	}
}

func ofRun(runID string, ev Event) Event {
	ev.RunID = runID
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

// nextOfAll returns the next event of any workflow.
func nextOfAll(t *testing.T, all *All) Event {
	t.Helper()
	select {
	case ev := <-all.Events():
		return ev
	case <-time.After(testTimeout):
		t.Fatal("got no event")
		return Event{}
	}
}
