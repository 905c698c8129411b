package compozy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
)

// These types and interfaces are Compozy's, from its packages cache, streaming and core, under
// other names.
type (
	hostMessage struct {
		Channel string
		Payload []byte
		Time    time.Time
	}
	hostMetrics struct {
		MessagesPublished, MessagesReceived, PublishErrors, SubscribeErrors int64
		ActiveChannels                                                      int
		AverageLatency                                                      time.Duration
		DroppedMessages                                                     int64
	}
	hostNotificationSystem interface {
		Publish(ctx context.Context, channel string, message any) error
		Close() error
		Subscribe(ctx context.Context, channels ...string) (<-chan hostMessage, error)
		SubscribePattern(ctx context.Context, patterns ...string) (<-chan hostMessage, error)
		GetMetrics() hostMetrics
		PublishWorkflowEvent(ctx context.Context, workflowID, event, status string, data map[string]any) error
		PublishTaskEvent(ctx context.Context, taskID, workflowID, event, status string, data map[string]any) error
		SubscribeToWorkflow(ctx context.Context, workflowID string) (<-chan hostMessage, error)
		SubscribeToTask(ctx context.Context, taskID string) (<-chan hostMessage, error)
		SubscribeToAllWorkflows(ctx context.Context) (<-chan hostMessage, error)
		SubscribeToAllTasks(ctx context.Context) (<-chan hostMessage, error)
	}
	hostID    string
	hostEvent struct {
		Type string
		Data any
	}
	hostEnvelope struct {
		ID        int64
		ExecID    hostID
		Type      string
		Timestamp time.Time
		Data      json.RawMessage
	}
	hostPublisher interface {
		Publish(ctx context.Context, execID hostID, event hostEvent) (hostEnvelope, error)
		Replay(ctx context.Context, execID hostID, afterID int64, limit int) ([]hostEnvelope, error)
		Channel(execID hostID) string
	}
)

var (
	_ hostNotificationSystem = (*compozy.NotificationSystem[hostMessage, hostMetrics])(nil)
	_ hostPublisher          = (*compozy.StreamPublisher[hostID, hostEvent, hostEnvelope])(nil)
)

// harness has a publisher and a subscriber on embedded Redis.
type harness struct {
	client    *redis.Client
	publisher *notifier.BackgroundPublisher
	hub       *notifier.Hub
}

func newHarness(t *testing.T) harness {
	t.Helper()
	return newHarnessOn(t, miniredis.RunT(t))
}

func newHarnessOn(t *testing.T, server *miniredis.Miniredis) harness {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	log := slog.New(slog.DiscardHandler)
	publisher, err := notifier.NewPublisher(client, notifier.PublisherOptions{Logger: log, Registerer: prometheus.NewRegistry()})
	must(t, err)
	t.Cleanup(func() { _ = publisher.Close(context.Background()) })
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{Logger: log, Registerer: prometheus.NewRegistry()})
	must(t, err)
	t.Cleanup(func() { _ = hub.Close() })
	return harness{client, publisher, hub}
}

func (n harness) notifications(t *testing.T) hostNotificationSystem {
	t.Helper()
	system := compozy.NewNotificationSystem(n.client, n.publisher, n.hub, compozy.NotificationOptions[hostMessage, hostMetrics]{
		Message: func(m compozy.Message) hostMessage { return hostMessage(m) },
		Metrics: func(m compozy.NotificationMetrics) hostMetrics { return hostMetrics(m) },
		Logger:  slog.New(slog.DiscardHandler),
	})
	t.Cleanup(func() { _ = system.Close() })
	return system
}

func message(t *testing.T, messages <-chan hostMessage) (channel string, ev compozy.WorkflowEvent) {
	t.Helper()
	select {
	case m, ok := <-messages:
		if !ok {
			t.Fatal("the subscription ended")
		}
		must(t, json.Unmarshal(m.Payload, &ev))
		return m.Channel, ev
	case <-time.After(30 * time.Second):
		t.Fatal("got no message")
		return "", ev
	}
}

func TestNotificationSystem_delivers_published_events(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	one, other := h.notifications(t), h.notifications(t)
	ctx := t.Context()
	subs := make(map[string]<-chan hostMessage)
	for name, subscribe := range map[string]func() (<-chan hostMessage, error){
		"the workflow":  func() (<-chan hostMessage, error) { return other.SubscribeToWorkflow(ctx, "order 1") },
		"the task":      func() (<-chan hostMessage, error) { return other.SubscribeToTask(ctx, "pay") },
		"all workflows": func() (<-chan hostMessage, error) { return other.SubscribeToAllWorkflows(ctx) },
		"all tasks":     func() (<-chan hostMessage, error) { return other.SubscribeToAllTasks(ctx) },
		"both":          func() (<-chan hostMessage, error) { return other.Subscribe(ctx, "workflow:order 1", "other") },
	} {
		messages, err := subscribe()
		must(t, err)
		subs[name] = messages
	}
	if m := other.GetMetrics(); m.ActiveChannels != 5 {
		t.Errorf("got %d subscriptions; want 5", m.ActiveChannels)
	}
	must(t, one.PublishTaskEvent(ctx, "pay", "order 1", "task_started", "running", map[string]any{"n": 1}))
	for name, want := range map[string]string{
		"the workflow": "workflow:order 1", "all workflows": "workflow:order 1", "both": "workflow:order 1",
		"the task": "task:pay", "all tasks": "task:pay",
	} {
		channel, ev := message(t, subs[name])
		isOfTheTask := ev.TaskID == "pay" && ev.WorkflowID == "order 1"
		hasItsContent := ev.Event == "task_started" && ev.Status == "running" && ev.Data["n"] == 1.0
		if channel != want || !isOfTheTask || !hasItsContent {
			t.Errorf("%s: got %+v on %q", name, ev, channel)
		}
	}
	must(t, one.Publish(ctx, "other", map[string]string{"event": "hello"}))
	if channel, ev := message(t, subs["both"]); channel != "other" || ev.Event != "hello" {
		t.Errorf("got %+v on %q", ev, channel)
	}
	// Subscribers also get the plugin's own events.
	failed := notifier.Event{WorkflowID: "order 1", RunID: "r", TaskID: "pay", Attempt: 2, Status: notifier.StatusFailed, Reason: "no money"}
	must(t, h.publisher.Publish(failed))
	_, ev := message(t, subs["the workflow"])
	if ev.Event != "status" || ev.Status != "FAILED" || ev.Data["reason"] != "no money" || ev.Data["attempt"] != 2.0 || ev.TaskID != "pay" {
		t.Errorf("got %+v", ev)
	}
	if m := one.GetMetrics(); m.MessagesPublished != 3 || m.PublishErrors != 0 || m.AverageLatency <= 0 {
		t.Errorf("got the metrics %+v", m)
	}
	err := one.Publish(ctx, "x", func() {})
	if err == nil || !strings.HasPrefix(err.Error(), "failed to marshal message: ") || one.GetMetrics().PublishErrors != 1 {
		t.Errorf("message without a JSON form: got %v", err)
	}
	for name, subscribe := range map[string]func() error{
		"at least one channel must be specified": func() error { _, err := one.Subscribe(ctx); return err },
		"at least one pattern must be specified": func() error { _, err := one.SubscribePattern(ctx); return err },
	} {
		if err := subscribe(); err == nil || err.Error() != name {
			t.Errorf("got %v; want %q", err, name)
		}
	}
}

func TestNotificationSystem_shares_connections_among_subscribers(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	h := newHarnessOn(t, server)
	system := h.notifications(t)
	leaving, leave := context.WithCancel(t.Context())
	_, err := system.SubscribeToTask(leaving, "shared")
	must(t, err)
	var viewers []<-chan hostMessage
	for viewer := range 20 {
		messages, err := system.Subscribe(t.Context(), "task:shared", fmt.Sprint("task:", viewer), fmt.Sprint("workflow:", viewer))
		must(t, err)
		viewers = append(viewers, messages)
		_, err = system.SubscribePattern(t.Context(), "*")
		must(t, err)
	}
	if n := h.client.PoolStats().PubSubStats.Active; n != 4 {
		t.Errorf("got %d pub/sub connections; want 4: channels and patterns, of the adapter and of the hub", n)
	}

	leave()
	must(t, system.PublishTaskEvent(t.Context(), "shared", "", "task_started", "running", nil))
	for _, messages := range viewers {
		if channel, _ := message(t, messages); channel != "task:shared" {
			t.Errorf("got a message on %q", channel)
		}
	}
}

// A pattern in any form also matches the channels of workflows, which the plugin serves.
func TestNotificationSystem_matches_workflows_by_any_pattern(t *testing.T) {
	t.Parallel()
	system := newHarness(t).notifications(t)
	ctx := t.Context()
	subs := make(map[string]<-chan hostMessage)
	for _, pattern := range []string{"workflow:order-*", "[vw]*", "task:p*"} {
		messages, err := system.SubscribePattern(ctx, pattern)
		must(t, err)
		subs[pattern] = messages
	}
	must(t, system.PublishWorkflowEvent(ctx, "other", "started", "running", nil))
	must(t, system.PublishTaskEvent(ctx, "pay", "", "task_started", "running", nil))
	must(t, system.PublishWorkflowEvent(ctx, "order-1", "started", "running", nil))
	for pattern, want := range map[string][]string{
		"workflow:order-*": {"workflow:order-1"}, "[vw]*": {"workflow:other", "workflow:order-1"}, "task:p*": {"task:pay"},
	} {
		var got []string
		for len(got) < len(want) {
			channel, ev := message(t, subs[pattern])
			if ev.Event == "" {
				t.Errorf("%s: got %+v on %q", pattern, ev, channel)
			}
			got = append(got, channel)
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q; want %q", pattern, got, want)
		}
	}
	if _, err := system.SubscribePattern(ctx, "workflow:[a"); err == nil {
		t.Error("got no error for an invalid pattern")
	}
}

// The event of a task gets into its workflow's log, even if the message on the task's channel
// is lost.
func TestNotificationSystem_logs_task_events_after_an_outage(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	h := newHarnessOn(t, server)
	system := h.notifications(t)
	server.Close()
	if err := system.PublishTaskEvent(t.Context(), "pay", "order", "task_started", "running", nil); err == nil {
		t.Error("got no error for the lost message")
	}
	mini.Restart(t, server)
	must(t, h.publisher.Flush(t.Context()))
	if events, err := h.hub.Read(t.Context(), "order", 0, 0); err != nil || len(events) != 1 {
		t.Errorf("got %d events in the log, %v; want 1", len(events), err)
	}
}

func TestNotificationSystem_Close_ends_subscriptions(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	system := h.notifications(t)
	ctx, cancel := context.WithCancel(t.Context())
	first, err := system.Subscribe(ctx, "a", "workflow:b")
	must(t, err)
	second, err := system.SubscribeToAllWorkflows(t.Context())
	must(t, err)
	cancel()
	for range first {
	}
	must(t, system.Close())
	for range second {
	}
	must(t, system.Close())
	if _, err := system.Subscribe(t.Context(), "a"); err == nil {
		t.Error("got no error from Subscribe after Close")
	}
	must(t, h.client.Ping(t.Context()).Err()) // Close leaves the host's client open
}

func TestStreamPublisher_replays_published_events(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	var p hostPublisher = compozy.NewStreamPublisher(h.publisher, h.hub, compozy.StreamOptions[hostID, hostEvent, hostEnvelope]{
		Event:    func(e hostEvent) (string, any) { return e.Type, e.Data },
		Envelope: func(e compozy.Envelope[hostID]) hostEnvelope { return hostEnvelope(e) },
	})
	var last int64
	for n := range 3 {
		e, err := p.Publish(t.Context(), "exec", hostEvent{"llm_chunk", map[string]int{"n": n}})
		must(t, err)
		if e.ID <= last || e.ExecID != "exec" || e.Type != "llm_chunk" || string(e.Data) != fmt.Sprintf(`{"n":%d}`, n) {
			t.Errorf("got %+v after event %d", e, last)
		}
		last = e.ID
	}
	must(t, h.publisher.Publish(notifier.Event{WorkflowID: "exec", Status: notifier.StatusSuccess, Final: true}))
	must(t, h.publisher.Flush(t.Context()))
	all, err := p.Replay(t.Context(), "exec", last-1, 0)
	must(t, err)
	if len(all) != 2 || all[0].ID != last || string(all[0].Data) != `{"n":2}` {
		t.Fatalf("Replay: got %+v; want the last chunk and one more event", all)
	}
	if all[1].Type != "status" || !strings.Contains(string(all[1].Data), `"SUCCESS"`) {
		t.Errorf("Replay: got %+v; want the plugin's status", all[1])
	}
	if some, err := p.Replay(t.Context(), "exec", 0, 2); err != nil || len(some) != 2 {
		t.Errorf("Replay with limit 2: got %d events, %v", len(some), err)
	}
	if got := p.Channel("exec 1"); got != "workflow:exec%201" {
		t.Errorf("got the channel %q", got)
	}
	for name, e := range map[string]hostEvent{"streaming: event type is required": {}, "streaming: marshal payload": {"x", func() {}}} {
		if _, err := p.Publish(t.Context(), "exec", e); err == nil || !strings.HasPrefix(err.Error(), name) {
			t.Errorf("got %v; want %q", err, name)
		}
	}
	if _, err := p.Publish(t.Context(), "", hostEvent{"x", 1}); err == nil || err.Error() != "streaming: exec id is required" {
		t.Errorf("without an id: got %v", err)
	}
}
