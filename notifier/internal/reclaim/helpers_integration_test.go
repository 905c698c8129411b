//go:build integration

package reclaim_test

import (
	"context"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/internal/reclaim"
)

func TestMain(m *testing.M) { leak.Main(m) }

// testTimeout limits each wait of a test.
const testTimeout = 30 * time.Second

// publisher is a real publisher with its guard. The tests need real logs, because the rules depend on their sizes in Redis.
type publisher struct {
	*notifier.BackgroundPublisher
	guard *reclaim.Guard
}

// guardOf reads an unexported field, so that package notifier exports nothing for these tests.
func guardOf(p *notifier.BackgroundPublisher) *reclaim.Guard {
	field := reflect.ValueOf(p).Elem().FieldByName("guard")
	return reflect.NewAt(field.Type().Elem(), field.UnsafePointer()).Interface().(*reclaim.Guard)
}

func openPublisher(t *testing.T, client redis.UniversalClient, o notifier.PublisherOptions) *notifier.BackgroundPublisher {
	t.Helper()
	o.Registerer, o.Logger = prometheus.NewRegistry(), slog.New(slog.DiscardHandler)
	p, err := notifier.NewPublisher(client, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return p
}

func openHub(t *testing.T, client redis.UniversalClient) *notifier.Hub {
	t.Helper()
	o := notifier.SubscriberOptions{Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler)}
	h, err := notifier.NewSubscriber(client, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	return h
}

func status(workflow, task string, attempt int32, s notifier.Status) notifier.Event {
	return notifier.Event{Kind: notifier.KindStatus, WorkflowID: workflow, RunID: "r", TaskID: task, Attempt: attempt, Status: s}
}

func progress(workflow, task string) notifier.Event {
	ev := status(workflow, task, 1, notifier.StatusRunning)
	ev.Kind = notifier.KindProgress
	return ev
}

// final returns the last status of a task or, with the task "", of the workflow.
func final(workflow, task string, s notifier.Status) notifier.Event {
	ev := status(workflow, task, 0, s)
	ev.Final = true
	return ev
}

func mustPublish(t *testing.T, p notifier.Publisher, events ...notifier.Event) {
	t.Helper()
	for _, ev := range events {
		if err := p.Publish(ev); err != nil {
			t.Fatal(err)
		}
	}
}

func mustSubscribe(t *testing.T, h *notifier.Hub, workflow string, opts ...notifier.SubscribeOption) *notifier.Subscription {
	t.Helper()
	s, err := h.Subscribe(t.Context(), workflow, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// receive waits for the next n events and returns them as "task STATUS".
func receive(t *testing.T, s *notifier.Subscription, n int) []string {
	t.Helper()
	var got []string
	for len(got) < n {
		select {
		case ev, ok := <-s.Events():
			if !ok {
				t.Fatalf("the subscription ended after %q: %v", got, s.Err())
			}
			if ev.Kind == notifier.KindGap {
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

// wantNoEvent checks that no event is waiting.
func wantNoEvent(t *testing.T, s *notifier.Subscription) {
	t.Helper()
	select {
	case ev := <-s.Events():
		t.Errorf("got %+v; want no event", ev)
	default:
	}
}

func eventKeys(t *testing.T, workflow string) keys.Events {
	t.Helper()
	space, err := keys.NewSpace("", "")
	if err != nil {
		t.Fatal(err)
	}
	return space.Events(workflow)
}

func expect(t *testing.T, got, want []string) {
	t.Helper()
	if strings.Join(got, ", ") != strings.Join(want, ", ") {
		t.Fatalf("got %q; want %q", got, want)
	}
}

var must = testinfra.Must
