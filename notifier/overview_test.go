package notifier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// overviewTest has a Redis with a publisher and a hub.
type overviewTest struct {
	*testing.T
	redis     *miniredis.Miniredis
	publisher *BackgroundPublisher
	hub       *Hub
}

func newOverviewTest(t *testing.T) *overviewTest {
	t.Helper()
	redis, client := embedded(t)
	hub := openHub(t, client, SubscriberOptions{CheckEvery: 20 * time.Millisecond})
	return &overviewTest{t, redis, openPublisher(t, client, PublisherOptions{}), hub}
}

// publish publishes events of a workflow, with the present time, and waits until they are in Redis.
func (t *overviewTest) publish(workflowID string, events ...Event) {
	t.Helper()
	for _, ev := range events {
		ev.WorkflowID, ev.Time = workflowID, time.Time{}
		mustPublish(t.T, t.publisher, ev)
	}
	mustFlush(t.T, t.publisher)
}

// open returns an overview that has read all workflows.
func (t *overviewTest) open(options OverviewOptions) *Overview {
	t.Helper()
	o := t.hub.Overview(t.Context(), options)
	if err := o.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	return o
}

// waitFor waits until the workflows are exactly these, as "STATUS note" by id.
func (t *overviewTest) waitFor(o *Overview, want map[string]string) {
	t.Helper()
	var got map[string]string
	defer func() {
		if t.Failed() {
			t.Logf("got %q", got)
		}
	}()
	eventually(t.T, fmt.Sprintf("the workflows are %q", want), func() bool {
		got = make(map[string]string)
		for _, s := range o.Summaries() {
			got[s.ID] = string(s.Shown()) + " " + s.Note().Text
		}
		return maps.Equal(got, want)
	})
}

var (
	begins   = ownAt(0, StatusRunning, "")
	succeeds = ownAt(0, StatusSuccess, "")
	charges  = chargeAt(0, 1, StatusRunning, "")
)

func TestOverview_follows_old_and_new_workflows(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	t.publish("old", begins, charges)
	o := t.open(OverviewOptions{})
	t.waitFor(o, map[string]string{"old": "RUNNING charge"})
	t.publish("old", chargeAt(0, 0, StatusFailed, "declined"), ownAt(0, StatusFailed, "declined"))
	t.publish("new", begins, chargeAt(0, 1, StatusWaiting, "lock"))
	t.waitFor(o, map[string]string{"old": "FAILED charge: declined", "new": "WAITING charge waits for a lock"})

	t.publish("old", changed(begins, func(ev *Event) { ev.RunID = "run-2" }))
	t.publish("old", chargeAt(0, 1, StatusCanceled, "late")) // of the first run
	t.publish("new", succeeds)
	t.waitFor(o, map[string]string{"old": "RUNNING ", "new": "SUCCESS "})
}

// Promise: Failed workflows stay in the list as long as Redis has their events
func TestOverview_keeps_failures_and_their_children_while_Redis_has_them(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	t.hub.listEvery = 20 * time.Millisecond
	t.publish("succeeded", begins, succeeds)
	t.publish("failed", begins, ownAt(0, StatusFailed, "declined"))
	t.publish("child", changed(succeeds, func(ev *Event) { ev.ParentID = "failed" }))
	eventually(tt, "the ends are in the index", func() bool {
		ended, _ := t.redis.ZMembers(t.hub.log.space.Ended())
		return len(ended) == 3
	})
	o := t.open(OverviewOptions{})
	t.waitFor(o, map[string]string{"succeeded": "SUCCESS ", "failed": "FAILED declined", "child": "SUCCESS "})

	t.redis.FastForward(23 * time.Hour)
	t.waitFor(o, map[string]string{"failed": "FAILED declined", "child": "SUCCESS "})
	t.waitFor(t.open(OverviewOptions{}), map[string]string{"failed": "FAILED declined"})
	t.redis.FastForward(3 * time.Hour)
	t.waitFor(o, map[string]string{})
}

func TestOverview_tells_of_an_outage_and_catches_up_after_it(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	t.publish("waits", begins, chargeAt(0, 1, StatusWaiting, "lock"))
	o := t.open(OverviewOptions{})
	t.waitFor(o, map[string]string{"waits": "WAITING charge waits for a lock"})
	mustSubscribe(tt, t.hub, "waits")
	before := time.Now()
	t.redis.Close()
	for whose, outage := range map[string]func() Outage{"overview": o.Outage, "hub": t.hub.Outage} {
		eventually(tt, "the "+whose+" knows the cause", func() bool { return outage().Because == "it refuses connections" })
		if since := outage().Since; since.Before(before) {
			t.Errorf("%s: got an outage since %v; want one after %v", whose, since, before)
		}
	}
	if err := o.Wait(t.Context()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v; want ErrUnavailable", err)
	}
	t.waitFor(o, map[string]string{"waits": "PAUSED charge waits for Redis"})
	mini.Restart(tt, t.redis)
	t.publish("waits", succeeds)
	t.waitFor(o, map[string]string{"waits": "SUCCESS "})
	eventually(tt, "the outage is over", func() bool { return o.Outage() == Outage{} })
}

func TestOverview_polls_if_it_may_not_subscribe_to_patterns(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	t.redis.Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
		if command == "PSUBSCRIBE" {
			c.WriteError("NOPERM this user has no permissions to run the 'psubscribe' command")
		}
		return command == "PSUBSCRIBE"
	})
	o := t.open(OverviewOptions{})
	t.publish("w", begins)
	t.waitFor(o, map[string]string{"w": "RUNNING "})
	t.publish("w", succeeds)
	t.waitFor(o, map[string]string{"w": "SUCCESS "})
}

func TestOverview_passes_on_each_event_once(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	t.publish("ended", begins, ownAt(0, StatusFailed, ""))
	t.publish("old", begins, chargeAt(0, 0, StatusPending, ""), charges)
	var mu sync.Mutex
	got := make(map[string][]string)
	o := t.open(OverviewOptions{OnEvent: func(ev Event) {
		mu.Lock()
		defer mu.Unlock()
		got[ev.WorkflowID] = append(got[ev.WorkflowID], fmt.Sprintf("%s %s>%s %v", ev.TaskID, ev.Previous, ev.Status, ev.Snapshot))
	}})
	t.publish("old", charges, chargeAt(0, 1, StatusSuccess, ""), succeeds) // the first one repeats the state
	t.publish("new", begins, succeeds)
	t.waitFor(o, map[string]string{"ended": "FAILED ", "old": "SUCCESS ", "new": "SUCCESS "})
	want := map[string][]string{
		"old": {" >RUNNING true", "charge PENDING>RUNNING true", "charge RUNNING>SUCCESS false", " RUNNING>SUCCESS false"},
		"new": {" >RUNNING false", " RUNNING>SUCCESS false"},
	}
	mu.Lock()
	defer mu.Unlock()
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestOverview_answers_while_its_consumer_is_slow(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	t.publish("w", begins)
	arrived, asked := make(chan struct{}), make(chan struct{})
	o := t.hub.Overview(t.Context(), OverviewOptions{OnEvent: func(Event) {
		close(arrived)
		select {
		case <-asked:
		case <-time.After(testTimeout):
			t.Error("Summaries waits for OnEvent")
		}
	}})
	<-arrived
	o.Summaries()
	close(asked)
}

// quietSource knows of a termination and of a task queue without a worker.
type quietSource struct{}

func (quietSource) States(_ context.Context, workflowID string) ([]Event, error) {
	if workflowID == "terminated" {
		return []Event{ownAt(9, StatusFailed, "terminated")}, nil
	}
	return []Event{begins}, nil
}

func (quietSource) QueueWithoutWorker(context.Context, string) (string, error) { return "orders", nil }

func TestOverview_asks_the_status_source_about_quiet_workflows(tt *testing.T) {
	tt.Parallel()
	t := newOverviewTest(tt)
	for _, id := range []string{"terminated", "unserved"} {
		mustPublish(tt, t.publisher, changed(begins, func(ev *Event) { ev.WorkflowID, ev.Time = id, time.Now().Add(-10*time.Second) }))
	}
	mustFlush(tt, t.publisher)
	o := t.open(OverviewOptions{StatusSource: quietSource{}})
	t.waitFor(o, map[string]string{"terminated": "FAILED terminated", "unserved": "PENDING No worker polls the task queue orders"})
	t.publish("unserved", charges)
	t.waitFor(o, map[string]string{"terminated": "FAILED terminated", "unserved": "RUNNING charge"})
}

// Not parallel: it counts the goroutines of the process.
func TestOverview_needs_no_goroutine_for_a_workflow(tt *testing.T) {
	t := newOverviewTest(tt)
	const workflows = 200
	for i := range workflows {
		mustPublish(tt, t.publisher, changed(begins, func(ev *Event) { ev.WorkflowID = fmt.Sprint("order-", i) }))
	}
	mustFlush(tt, t.publisher)
	t.hub.listEvery = 20 * time.Millisecond // the index is written after the logs
	before := runtime.NumGoroutine()
	o := t.open(OverviewOptions{})
	eventually(tt, "all are listed", func() bool { return len(o.Summaries()) == workflows })
	if more := runtime.NumGoroutine() - before; more > workflows/4 {
		t.Errorf("got %d more goroutines for %d workflows", more, workflows)
	}
}
