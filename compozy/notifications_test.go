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

// These types and interfaces are Compozy's, from its package cache, under other names.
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
)

var _ hostNotificationSystem = (*compozy.NotificationSystem[hostMessage, hostMetrics])(nil)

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
	return newHarnessWith(t, &redis.Options{Addr: server.Addr()})
}

func newHarnessWith(t *testing.T, o *redis.Options) harness {
	t.Helper()
	o.ContextTimeoutEnabled, o.MaxRetries = true, -1
	client := redis.NewClient(o)
	t.Cleanup(func() { _ = client.Close() })
	log := slog.New(slog.DiscardHandler)
	publisher, err := notifier.NewPublisher(client, notifier.PublisherOptions{Logger: log, Registerer: prometheus.NewRegistry()})
	must(t, err)
	t.Cleanup(func() { _ = publisher.Close(context.Background()) })
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{Logger: log, Registerer: prometheus.NewRegistry()})
	must(t, err)
	t.Cleanup(func() { _ = hub.Close() })
	return harness{client: client, publisher: publisher, hub: hub}
}

func (h harness) notifications(t *testing.T) hostNotificationSystem {
	t.Helper()
	system := compozy.NewNotificationSystem(h.client, h.publisher, h.hub, compozy.NotificationOptions[hostMessage, hostMetrics]{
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
	ctx := t.Context()
	h := newHarness(t)
	sender, receiver := h.notifications(t), h.notifications(t)
	subscribed := func(messages <-chan hostMessage, err error) <-chan hostMessage {
		t.Helper()
		must(t, err)
		return messages
	}
	twoChannels := subscribed(receiver.Subscribe(ctx, "workflow:order 1", "other"))
	subscriptions := map[string]struct {
		messages <-chan hostMessage
		channel  string
	}{
		"the workflow":  {subscribed(receiver.SubscribeToWorkflow(ctx, "order 1")), "workflow:order 1"},
		"all workflows": {subscribed(receiver.SubscribeToAllWorkflows(ctx)), "workflow:order 1"},
		"the task":      {subscribed(receiver.SubscribeToTask(ctx, "pay")), "task:pay"},
		"all tasks":     {subscribed(receiver.SubscribeToAllTasks(ctx)), "task:pay"},
		"two channels":  {twoChannels, "workflow:order 1"},
	}
	if n := receiver.GetMetrics().ActiveChannels; n != len(subscriptions) {
		t.Errorf("got %d subscriptions; want %d", n, len(subscriptions))
	}

	must(t, sender.PublishTaskEvent(ctx, "pay", "order 1", "task_started", "running", map[string]any{"n": 1}))
	for name, sub := range subscriptions {
		channel, ev := message(t, sub.messages)
		isOfTheTask := ev.TaskID == "pay" && ev.WorkflowID == "order 1"
		hasItsContent := ev.Event == "task_started" && ev.Status == "running" && ev.Data["n"] == 1.0
		if channel != sub.channel || !isOfTheTask || !hasItsContent {
			t.Errorf("%s: got %+v on %q; want the published event on %q", name, ev, channel, sub.channel)
		}
	}

	must(t, sender.Publish(ctx, "other", map[string]string{"event": "hello"}))
	channel, ev := message(t, twoChannels)
	if channel != "other" || ev.Event != "hello" {
		t.Errorf("got %+v on %q; want hello on other", ev, channel)
	}
	metrics := sender.GetMetrics()
	if metrics.MessagesPublished != 3 || metrics.PublishErrors != 0 || metrics.AverageLatency <= 0 {
		t.Errorf("got the metrics %+v; want 3 messages with a latency, and no errors", metrics)
	}
}

func TestNotificationSystem_delivers_the_events_of_the_plugin(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	messages, err := h.notifications(t).SubscribeToWorkflow(t.Context(), "order 1")
	must(t, err)
	failed := notifier.Event{WorkflowID: "order 1", RunID: "r", TaskID: "pay", Attempt: 2, Status: notifier.StatusFailed, Reason: "no money"}
	must(t, h.publisher.Publish(failed))

	_, ev := message(t, messages)
	hasItsHead := ev.Event == "status" && ev.Status == "FAILED" && ev.TaskID == "pay"
	hasItsData := ev.Data["reason"] == "no money" && ev.Data["attempt"] == 2.0
	if !hasItsHead || !hasItsData {
		t.Errorf("got %+v; want the fields of %+v", ev, failed)
	}
}

func TestNotificationSystem_returns_Compozys_errors_for_invalid_input(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	system := newHarness(t).notifications(t)
	err := system.Publish(ctx, "x", func() {})
	if err == nil || !strings.HasPrefix(err.Error(), "failed to marshal message: ") {
		t.Errorf("got %v; want an error of marshaling", err)
	}
	if n := system.GetMetrics().PublishErrors; n != 1 {
		t.Errorf("counted %d errors; want 1", n)
	}

	_, err = system.Subscribe(ctx)
	wantErrorText(t, err, "at least one channel must be specified")
	_, err = system.SubscribePattern(ctx)
	wantErrorText(t, err, "at least one pattern must be specified")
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
			t.Errorf("got a message on %q; want task:shared", channel)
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
				t.Errorf("%s: got %+v on %q; want a published event", pattern, ev, channel)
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
	events, err := h.hub.Read(t.Context(), "order", fromStart, noLimit)
	if err != nil || len(events) != 1 {
		t.Errorf("got %d events in the log, %v; want 1", len(events), err)
	}
}

func TestNotificationSystem_Close_cancels_subscriptions(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	system := h.notifications(t)
	ctx, cancel := context.WithCancel(t.Context())
	first, err := system.Subscribe(ctx, "a", "workflow:b")
	must(t, err)
	second, err := system.SubscribeToAllWorkflows(t.Context())
	must(t, err)
	cancel()
	awaitClose(first)
	must(t, system.Close())
	awaitClose(second)
	must(t, system.Close())
	if _, err := system.Subscribe(t.Context(), "a"); err == nil {
		t.Error("got no error from Subscribe after Close")
	}
	must(t, h.client.Ping(t.Context()).Err()) // Close leaves the application's client open
}

func awaitClose(messages <-chan hostMessage) {
	for range messages { // it drains the channel
	}
}

func TestNotifications_late_subscriber_gets_no_past_status(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	_, err := h.publisher.Append(t.Context(), notifier.Event{WorkflowID: "w", RunID: "r", Status: notifier.StatusRunning})
	must(t, err)
	system := h.notifications(t)
	messages, err := system.SubscribeToWorkflow(t.Context(), "w")
	must(t, err)
	must(t, system.PublishWorkflowEvent(t.Context(), "w", "new", "running", nil))
	if _, ev := message(t, messages); ev.Event != "new" {
		t.Errorf("got %+v; want the new event", ev)
	}
}
