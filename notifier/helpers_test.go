package notifier

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// testTimeout limits each wait of a test.
const testTimeout = 30 * time.Second

// embedded starts an in-process Redis and returns it with a client.
func embedded(t *testing.T) (*miniredis.Miniredis, *redis.Client) {
	t.Helper()
	server := mini.Start(t)
	return server, clientOf(t, server)
}

func clientOf(t *testing.T, server *miniredis.Miniredis) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1, ReadTimeout: testTimeout})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func openPublisher(t *testing.T, client redis.UniversalClient, o PublisherOptions) *BackgroundPublisher {
	t.Helper()
	o.Registerer, o.Logger = prometheus.NewRegistry(), slog.New(slog.DiscardHandler)
	o.Timeout = cmp.Or(o.Timeout, testTimeout)
	p, err := NewPublisher(client, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return p
}

func openHub(t *testing.T, client redis.UniversalClient, o SubscriberOptions) *Hub {
	t.Helper()
	o.Registerer, o.Logger = prometheus.NewRegistry(), slog.New(slog.DiscardHandler)
	o.Timeout = cmp.Or(o.Timeout, testTimeout)
	h, err := NewSubscriber(client, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	return h
}

func mustFlush(t *testing.T, p *BackgroundPublisher) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := p.Flush(ctx); err != nil {
		t.Fatal(err)
	}
}

func mustSubscribe(t *testing.T, h *Hub, workflow string, opts ...SubscribeOption) *Subscription {
	t.Helper()
	s, err := h.Subscribe(t.Context(), workflow, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// receive waits for the next n events and returns them as "task STATUS".
func receive(t *testing.T, s *Subscription, n int) []string {
	t.Helper()
	var got []string
	for len(got) < n {
		select {
		case ev, ok := <-s.Events():
			if !ok {
				t.Fatalf("the subscription ended after %q: %v", got, s.Err())
			}
			if ev.Kind == KindGap {
				got = append(got, "gap "+ev.Reason)
				continue
			}
			got = append(got, ev.TaskID+" "+string(ev.Status))
		case <-time.After(testTimeout):
			t.Fatalf("got %q; want %d events", got, n)
		}
	}
	return got
}

func eventKeys(t *testing.T, workflow string) keys.Events {
	t.Helper()
	space, err := keys.NewSpace("", "")
	if err != nil {
		t.Fatal(err)
	}
	return space.Events(workflow)
}

// through returns a client whose connections go through the proxy.
func through(t *testing.T, proxy *faultproxy.Proxy, change func(*redis.Options)) *redis.Client {
	t.Helper()
	o := &redis.Options{Addr: proxy.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1}
	if change != nil {
		change(o)
	}
	c := redis.NewClient(o)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// final returns the last status of a task or, with the task "", of the workflow.
func final(workflow, task string, s Status) Event {
	ev := status(workflow, task, 0, s)
	ev.Final = true
	return ev
}

// nextOf returns the next event of a subscription.
func nextOf(t *testing.T, s *Subscription) Event {
	t.Helper()
	select {
	case ev, ok := <-s.Events():
		if !ok {
			t.Fatalf("the subscription ended: %v", s.Err())
		}
		return ev
	case <-time.After(testTimeout):
		t.Fatal("got no event")
		return Event{}
	}
}

// wantNoEvent checks that no event is waiting.
func wantNoEvent(t *testing.T, s *Subscription) {
	t.Helper()
	select {
	case ev := <-s.Events():
		t.Errorf("got %+v; want no event", ev)
	default:
	}
}

// countRoundTrips counts the commands and pipelines of a client, except those that have only the ignored commands.
func countRoundTrips(client *redis.Client, ignored ...string) *atomic.Int32 {
	count := new(atomic.Int32)
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return !slices.Contains(ignored, cmd.Name()) }) {
			count.Add(1)
		}
		return send(ctx, cmds)
	}))
	return count
}

var must = testinfra.Must
