package notifier

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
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
	testinfra.Eventually(t, "all are active", func() bool { return slices.Equal(active(t, h, 1), []string{"a", "b", "c"}) })
	mustPublish(t, p, final("a", "", StatusSuccess), final("b", "task", StatusSuccess))
	mustFlush(t, p)
	testinfra.Eventually(t, "one has ended", func() bool { return slices.Equal(active(t, h, 10), []string{"b", "c"}) })
	mustPublish(t, p, status("a", "late", 1, StatusSuccess)) // from a slow worker
	mustFlush(t, p)
	mustPublish(t, p, status("d", "", 0, StatusRunning))
	mustFlush(t, p)
	testinfra.Eventually(t, "another has begun", func() bool { return slices.Equal(active(t, h, 10), []string{"b", "c", "d"}) })
	again := status("a", "", 0, StatusRunning)
	again.RunID = "another"
	mustPublish(t, p, again)
	mustFlush(t, p)
	testinfra.Eventually(t, "the id is used again", func() bool { return slices.Contains(active(t, h, 10), "a") })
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
	mustPublish(t, ofWorkflow, next) // the id is reused immediately
	mustFlush(t, ofWorkflow)
	if ids := active(t, h, 10); !slices.Equal(ids, []string{"w"}) {
		t.Errorf("got %q; want the new run", ids)
	}
}

// beforeCommand returns a hook that calls do once, before a pipeline that begins with a command.
func beforeCommand(name string, do func()) redis.Hook {
	var once sync.Once
	return redistest.OnPipeline(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if cmds[0].Name() == name {
			once.Do(do)
		}
		return send(ctx, cmds)
	})
}

func TestActive_leaves_out_a_workflow_that_ends_while_its_task_is_listed(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	ofWorkflow := openPublisher(t, clientOf(t, server), PublisherOptions{})
	client.AddHook(beforeCommand("zadd", func() {
		mustPublish(t, ofWorkflow, final("w", "", StatusSuccess))
		mustFlush(t, ofWorkflow)
	}))
	ofActivity := openPublisher(t, client, PublisherOptions{})
	for _, publish := range []string{"before the end", "after the end"} {
		mustPublish(t, ofActivity, status("w", publish, 1, StatusRunning))
		mustFlush(t, ofActivity)
		if ids := active(t, openHub(t, clientOf(t, server), SubscriberOptions{}), 10); len(ids) > 0 {
			t.Errorf("%s: got %q; want no active workflow", publish, ids)
		}
	}
}

// concurrentReads records how many transactions of a client were in flight at the same time.
type concurrentReads struct {
	mu   sync.Mutex
	now  int
	most int
}

func (c *concurrentReads) record(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	if cmds[0].Name() == "multi" {
		c.change(+1)
		defer c.change(-1)
	}
	return send(ctx, cmds)
}

func (c *concurrentReads) change(by int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now += by
	c.most = max(c.most, c.now)
}

func (c *concurrentReads) highest() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.most
}

// The connection is lost, and all logs with it.
func TestHub_reads_few_logs_at_a_time_and_logs_one_gap(t *testing.T) {
	t.Parallel()
	const workflows = 100
	server, direct := embedded(t)
	proxy := faultproxy.Start(t, server.Addr())
	client, reads := through(t, proxy, nil), new(concurrentReads)
	client.AddHook(redistest.OnPipeline(reads.record))
	var log strings.Builder
	h, err := NewSubscriber(client, SubscriberOptions{
		CheckEvery: time.Hour, Logger: slog.New(slog.NewTextHandler(&log, nil)), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	p := openPublisher(t, direct, PublisherOptions{})
	publishToAll := func(task string) {
		for w := range workflows {
			mustPublish(t, p, status(fmt.Sprint(w), task, 1, StatusRunning))
		}
		mustFlush(t, p)
	}
	publishToAll("before")
	var subscriptions []*Subscription
	for w := range workflows {
		subscriptions = append(subscriptions, mustSubscribe(t, h, fmt.Sprint(w)))
	}

	server.FlushAll()
	proxy.Reset()
	publishToAll("after")
	for _, s := range subscriptions {
		expect(t, receive(t, s, 3), []string{"before RUNNING", "gap log restarted", "after RUNNING"})
	}
	h.Close() // so that nothing logs any more
	if most := reads.highest(); most > maxReads {
		t.Errorf("got %d reads at the same time; want at most %d", most, maxReads)
	}
	if lines := strings.Count(log.String(), "missed events"); lines != 1 {
		t.Errorf("got %d lines about gaps; want 1", lines)
	}
}
