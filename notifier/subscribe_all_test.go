package notifier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// active returns all ids that Active lists.
func active(t *testing.T, h *Hub, limit int) []string {
	t.Helper()
	var all []string
	var cursor uint64
	for {
		ids, next, err := h.Active(t.Context(), cursor, limit)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, ids...)
		cursor = next
		if cursor == 0 {
			slices.Sort(all)
			return slices.Compact(all)
		}
	}
}

func TestActive_lists_running_workflows(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	if ids := active(t, h, 10); len(ids) > 0 {
		t.Errorf("got %q; want no active workflow", ids)
	}
	mustPublish(t, p, status("a", "", 0, StatusRunning), status("b", "task", 1, StatusRunning), status("c", "", 0, StatusPending))
	mustFlush(t, p)
	eventually(t, "all are active", func() bool { return slices.Equal(active(t, h, 1), []string{"a", "b", "c"}) })
	mustPublish(t, p, final("a", "", StatusSuccess), final("b", "task", StatusSuccess))
	mustFlush(t, p)
	eventually(t, "one has ended", func() bool { return slices.Equal(active(t, h, 10), []string{"b", "c"}) })
	mustPublish(t, p, status("a", "late", 1, StatusSuccess)) // from a slow worker
	mustFlush(t, p)
	mustPublish(t, p, status("d", "", 0, StatusRunning))
	mustFlush(t, p)
	eventually(t, "another has begun", func() bool { return slices.Equal(active(t, h, 10), []string{"b", "c", "d"}) })
	again := status("a", "", 0, StatusRunning)
	again.RunID = "another"
	mustPublish(t, p, again)
	mustFlush(t, p)
	eventually(t, "the id is used again", func() bool { return slices.Contains(active(t, h, 10), "a") })
}

// The processes of a workflow and of its activities publish independently.
func TestActive_leaves_out_a_workflow_whose_end_was_published_before_its_task(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	ofWorkflow, ofActivity := openPublisher(t, client, PublisherOptions{}), openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	earlier := time.Now().Add(-10 * time.Millisecond)
	mustPublish(t, ofWorkflow, final("w", "", StatusSuccess))
	mustFlush(t, ofWorkflow)
	task, next := status("w", "task", 1, StatusRunning), status("w", "", 0, StatusPending)
	task.Time, next.Time, next.RunID = earlier, earlier, "next"
	mustPublish(t, ofActivity, task)
	mustFlush(t, ofActivity)
	if ids := active(t, h, 10); len(ids) > 0 {
		t.Errorf("got %q; want no active workflow", ids)
	}
	mustPublish(t, ofWorkflow, next) // the id is used again at once
	mustFlush(t, ofWorkflow)
	if ids := active(t, h, 10); !slices.Equal(ids, []string{"w"}) {
		t.Errorf("got %q; want the new run", ids)
	}
}

// beforeCommand calls a function once before a pipeline that begins with a command.
type beforeCommand struct {
	commands
	name string
	do   func()
}

func (b *beforeCommand) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if do := b.do; do != nil && cmds[0].Name() == b.name {
			b.do = nil
			do()
		}
		return next(ctx, cmds)
	}
}

func TestActive_leaves_out_a_workflow_that_ends_while_its_task_is_listed(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	ofWorkflow := openPublisher(t, clientOf(t, server), PublisherOptions{})
	client.AddHook(&beforeCommand{name: "zadd", do: func() {
		mustPublish(t, ofWorkflow, final("w", "", StatusSuccess))
		mustFlush(t, ofWorkflow)
	}})
	ofActivity := openPublisher(t, client, PublisherOptions{})
	for _, publish := range []string{"before the end", "after the end"} {
		mustPublish(t, ofActivity, status("w", publish, 1, StatusRunning))
		mustFlush(t, ofActivity)
		if ids := active(t, openHub(t, clientOf(t, server), SubscriberOptions{}), 10); len(ids) > 0 {
			t.Errorf("%s: got %q; want no active workflow", publish, ids)
		}
	}
}

func TestSubscribeAll_delivers_events_of_all_workflows(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	mustPublish(t, p, status("old", "", 0, StatusRunning))
	mustFlush(t, p)
	eventually(t, "it is active", func() bool { return len(active(t, h, 10)) == 1 })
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
			t.Fatalf("got the ends %v", ended)
		}
	}
	if ended["old"] != StatusFailed || ended["w 7"] != StatusSuccess {
		t.Errorf("got the ends %v", ended)
	}
	all.Close()
	for range all.Events() {
	}
	if err := all.Err(); err != nil {
		t.Errorf("after Close: got %v; want no error", err)
	}
	if _, err := h.SubscribeAll(t.Context(), After("", 7)); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("with After: got %v; want ErrInvalidOptions", err)
	}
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

// Notifications are lost with their connection. The index then shows new workflows, also ended ones.
func TestSubscribeAll_finds_workflows_without_notifications(t *testing.T) {
	t.Parallel()
	server, direct := embedded(t)
	proxy := faultproxy.Start(t, server.Addr())
	p := openPublisher(t, direct, PublisherOptions{})
	h := openHub(t, through(t, proxy, nil), SubscriberOptions{ProbeEvery: 100 * time.Millisecond, Timeout: 500 * time.Millisecond})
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

// For an id that was used before the subscription began, old events are delivered as a snapshot and new
// ones one by one.
func TestSubscribeAll_delivers_old_events_as_a_snapshot(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	h := openHub(t, client, SubscriberOptions{})
	mustPublish(t, p, status("w", "", 0, StatusRunning), final("w", "", StatusSuccess))
	mustFlush(t, p)
	eventually(t, "it has ended", func() bool { return len(active(t, h, 10)) == 0 })
	all, err := h.SubscribeAll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	again := status("w", "", 0, StatusRunning)
	again.RunID = "again"
	mustPublish(t, p, progress("w", "late"), again) // progress events have no state
	expect(t, receiveAll(t, all, 3), []string{"r SUCCESS of a snapshot", "r RUNNING", "again RUNNING"})
}
