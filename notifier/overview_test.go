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

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// overviewTest has a Redis with a publisher and a hub.
type overviewTest struct {
	t         *testing.T
	redis     *miniredis.Miniredis
	publisher *BackgroundPublisher
	hub       *Hub
}

func newOverviewTest(t *testing.T) *overviewTest {
	t.Helper()
	redis, client := embedded(t)
	hub := openHub(t, client, SubscriberOptions{CheckEvery: 20 * time.Millisecond})
	return &overviewTest{t: t, redis: redis, publisher: openPublisher(t, client, PublisherOptions{}), hub: hub}
}

// publish publishes events of a workflow, with the present time, and waits until they are in Redis.
func (f *overviewTest) publish(workflowID string, events ...Event) {
	f.t.Helper()
	for _, ev := range events {
		ev.WorkflowID, ev.Time = workflowID, time.Time{}
		mustPublish(f.t, f.publisher, ev)
	}
	mustFlush(f.t, f.publisher)
}

// startUnlisted starts a workflow, as if its publisher had not written the index yet.
func (f *overviewTest) startUnlisted(workflowID string) {
	f.t.Helper()
	f.publish(workflowID, begins)
	testinfra.Eventually(f.t, "the workflow is in the index", func() bool { return f.redis.Del(f.hub.log.space.Active()) })
}

// listAfterNextRead adds a workflow to the index just too late for the next read.
func (f *overviewTest) listAfterNextRead(workflowID string) {
	space := f.hub.log.space
	f.redis.Server().SetPreHook(func(_ *server.Peer, command string, args ...string) bool {
		if command == "ZRANGE" && args[0] == space.Ended() { // the active workflows are read first
			_, _ = f.redis.ZAdd(space.Active(), float64(time.Now().UnixMilli()), workflowID)
		}
		return false
	})
}

// open returns an overview that has read all workflows.
func (f *overviewTest) open(options OverviewOptions) *Overview {
	f.t.Helper()
	o := f.hub.Overview(f.t.Context(), options)
	if err := o.Wait(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	return o
}

// waitFor waits until the workflows are exactly these, as "STATUS note" by id.
func (f *overviewTest) waitFor(o *Overview, want map[string]string) {
	f.t.Helper()
	var got map[string]string
	defer func() {
		if f.t.Failed() {
			f.t.Logf("got %q", got)
		}
	}()
	testinfra.Eventually(f.t, fmt.Sprintf("the workflows are %q", want), func() bool {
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

func TestOverview_follows_old_and_new_workflows(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.publish("old", begins, charges)
	o := f.open(OverviewOptions{})
	f.waitFor(o, map[string]string{"old": "RUNNING charge"})
	f.publish("old", chargeAt(0, 0, StatusFailed, "declined"), ownAt(0, StatusFailed, "declined"))
	f.publish("new", begins, chargeAt(0, 1, StatusWaiting, "lock"))
	f.waitFor(o, map[string]string{"old": "FAILED charge: declined", "new": "WAITING charge waiting for a lock"})

	f.publish("old", changed(begins, func(ev *Event) { ev.RunID = "run-2" }))
	f.publish("old", chargeAt(0, 1, StatusCanceled, "late")) // of the first run
	f.publish("new", succeeds)
	f.waitFor(o, map[string]string{"old": "RUNNING ", "new": "SUCCESS "})
}

// Promise: failed-stay-listed
func TestOverview_keeps_failures_and_their_children_while_Redis_has_them(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.hub.listEvery = 20 * time.Millisecond
	f.publish("succeeded", begins, succeeds)
	f.publish("failed", begins, ownAt(0, StatusFailed, "declined"))
	f.publish("child", changed(succeeds, func(ev *Event) { ev.ParentID = "failed" }))
	testinfra.Eventually(t, "the ends are in the index", func() bool {
		ended, _ := f.redis.ZMembers(f.hub.log.space.Ended())
		return len(ended) == 3
	})
	o := f.open(OverviewOptions{})
	f.waitFor(o, map[string]string{"succeeded": "SUCCESS ", "failed": "FAILED declined", "child": "SUCCESS "})

	f.redis.FastForward(23 * time.Hour)
	f.waitFor(o, map[string]string{"failed": "FAILED declined", "child": "SUCCESS "})
	f.waitFor(f.open(OverviewOptions{}), map[string]string{"failed": "FAILED declined"})
	f.redis.FastForward(3 * time.Hour)
	f.waitFor(o, map[string]string{})
}

func TestOverview_tells_of_an_outage_and_catches_up_after_it(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.publish("waits", begins, chargeAt(0, 1, StatusWaiting, "lock"))
	o := f.open(OverviewOptions{})
	f.waitFor(o, map[string]string{"waits": "WAITING charge waiting for a lock"})
	mustSubscribe(t, f.hub, "waits")
	before := time.Now()
	f.redis.Close()
	for whose, outage := range map[string]func() Outage{"overview": o.Outage, "hub": f.hub.Outage} {
		testinfra.Eventually(t, "the "+whose+" knows the cause", func() bool { return outage().Because == "it refuses connections" })
		if since := outage().Since; since.Before(before) {
			t.Errorf("%s: got an outage since %v; want one after %v", whose, since, before)
		}
	}
	if err := o.Wait(t.Context()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v; want ErrUnavailable", err)
	}
	f.waitFor(o, map[string]string{"waits": "PAUSED charge waiting for Redis"})
	mini.Restart(t, f.redis)
	f.publish("waits", succeeds)
	f.waitFor(o, map[string]string{"waits": "SUCCESS "})
	testinfra.Eventually(t, "the outage is over", func() bool { return o.Outage() == Outage{} })
}

func TestOverview_soon_finds_a_workflow_that_has_started_just_before_it_subscribed(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.hub.listEvery = time.Hour
	f.startUnlisted("w")
	f.listAfterNextRead("w")
	f.waitFor(f.open(OverviewOptions{}), map[string]string{"w": "RUNNING "})
}

func TestOverview_soon_finds_a_workflow_whose_first_message_it_has_dropped(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.hub.listEvery = time.Hour
	f.startUnlisted("w")
	f.startUnlisted("last")
	f.listAfterNextRead("last")
	o := f.open(OverviewOptions{})
	f.waitFor(o, map[string]string{"last": "RUNNING "}) // no further comparison is pending, unless the subscription was slow

	f.listAfterNextRead("w")
	signal(o.overflow)
	f.waitFor(o, map[string]string{"last": "RUNNING ", "w": "RUNNING "})
}

func TestOverview_notices_that_it_drops_a_message(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	o := &Overview{hub: f.hub, lostChanged: make(chan struct{}, 1), overflow: make(chan struct{}, 1)} // has no room for messages
	defer o.subscribe()()
	testinfra.Eventually(t, "the overview has subscribed", func() bool { return o.reconnects.Load() > 0 })
	f.publish("w", begins)
	testinfra.Eventually(t, "the overflow is signaled", func() bool { return len(o.overflow) == 1 })
}

func TestOverview_polls_if_it_may_not_subscribe_to_patterns(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.redis.Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
		if command == "PSUBSCRIBE" {
			c.WriteError("NOPERM this user has no permissions to run the 'psubscribe' command")
		}
		return command == "PSUBSCRIBE"
	})
	o := f.open(OverviewOptions{})
	f.publish("w", begins)
	f.waitFor(o, map[string]string{"w": "RUNNING "})
	f.publish("w", succeeds)
	f.waitFor(o, map[string]string{"w": "SUCCESS "})
}

func TestOverview_passes_on_each_event_once(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.publish("ended", begins, ownAt(0, StatusFailed, ""))
	f.publish("old", begins, chargeAt(0, 0, StatusPending, ""), charges)
	var mu sync.Mutex
	got := make(map[string][]string)
	o := f.open(OverviewOptions{OnEvent: func(ev Event) {
		mu.Lock()
		defer mu.Unlock()
		got[ev.WorkflowID] = append(got[ev.WorkflowID], fmt.Sprintf("%s %s>%s %v", ev.TaskID, ev.Previous, ev.Status, ev.Snapshot))
	}})
	f.publish("old", charges, chargeAt(0, 1, StatusSuccess, ""), succeeds) // the first one repeats the state
	f.publish("new", begins, succeeds)
	f.waitFor(o, map[string]string{"ended": "FAILED ", "old": "SUCCESS ", "new": "SUCCESS "})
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

func TestOverview_answers_while_its_consumer_is_slow(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.publish("w", begins)
	arrived, asked := make(chan struct{}), make(chan struct{})
	o := f.hub.Overview(t.Context(), OverviewOptions{OnEvent: func(Event) {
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

func TestOverview_asks_the_status_source_about_quiet_workflows(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	for _, id := range []string{"terminated", "unserved"} {
		mustPublish(t, f.publisher, changed(begins, func(ev *Event) { ev.WorkflowID, ev.Time = id, time.Now().Add(-10*time.Second) }))
	}
	mustFlush(t, f.publisher)
	o := f.open(OverviewOptions{StatusSource: quietSource{}})
	f.waitFor(o, map[string]string{"terminated": "FAILED terminated", "unserved": "PENDING No worker polls the task queue orders"})
	f.publish("unserved", charges)
	f.waitFor(o, map[string]string{"terminated": "FAILED terminated", "unserved": "RUNNING charge"})
}

// Not parallel: it counts the goroutines of the process.
func TestOverview_needs_no_goroutine_for_a_workflow(t *testing.T) {
	f := newOverviewTest(t)
	const workflows = 200
	for i := range workflows {
		mustPublish(t, f.publisher, changed(begins, func(ev *Event) { ev.WorkflowID = fmt.Sprint("order-", i) }))
	}
	mustFlush(t, f.publisher)
	f.hub.listEvery = 20 * time.Millisecond // the index is written after the logs
	before := runtime.NumGoroutine()
	o := f.open(OverviewOptions{})
	testinfra.Eventually(t, "all are listed", func() bool { return len(o.Summaries()) == workflows })
	if more := runtime.NumGoroutine() - before; more > workflows/4 {
		t.Errorf("got %d more goroutines for %d workflows; want at most a quarter", more, workflows)
	}
}
