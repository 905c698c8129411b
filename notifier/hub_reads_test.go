package notifier

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// concurrentReads records how many transactions of a client were under way at the same time.
type concurrentReads struct {
	commands
	mu   sync.Mutex
	now  int
	most int
}

func (c *concurrentReads) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if cmds[0].Name() == "multi" {
			c.change(+1)
			defer c.change(-1)
		}
		return next(ctx, cmds)
	}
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
	client.AddHook(reads)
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
