package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// fakeSource is a status source whose errors the test sets.
type fakeSource struct {
	view.TemporalSource
	failure atomic.Pointer[error]
}

func (f *fakeSource) QueueWithoutWorker(context.Context, string) (string, error) {
	return "orders", nil
}

func (f *fakeSource) fail(err error) { f.failure.Store(&err) }

func (f *fakeSource) States(context.Context, string) ([]notifier.Event, error) {
	if err := f.failure.Load(); err != nil {
		return nil, *err
	}
	return nil, nil
}

// follow watches one workflow id with a status source, until the test or the workflow ends.
func follow(ctx context.Context, t *testing.T, p *eventPublisher, source view.TemporalSource, id string, show display) error {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: p.server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	defer func() { _ = client.Close() }()
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{
		Namespace: keys.NamespaceFor("default"), StatusEvery: 10 * time.Millisecond,
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = hub.Close() }()
	w := &watchCommand{ids: []string{id}, source: &view.TrackedSource{TemporalSource: source}}
	return w.follow(ctx, hub, show)
}

// sourceReports receives what watch reports about its status source.
type sourceReports struct {
	display
	reports chan string
}

func (r *sourceReports) Refresh(_ notifier.Outage, failure error) error {
	text := "answers"
	if failure != nil {
		text = failure.Error()
	}
	select {
	case r.reports <- text:
	default:
	}
	return nil
}

// await waits until watch reports a text.
func (r *sourceReports) await(want string) {
	for text := range r.reports {
		if text == want {
			return
		}
	}
}

func TestWatch_reports_whether_Temporal_answers(t *testing.T) {
	t.Parallel()
	p, source := newEventPublisher(t), new(fakeSource)
	p.publish("w", "r", runs)
	source.fail(errors.New("refused"))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	show := &sourceReports{(&watchCommand{asJSON: true}).display(cli.Streams{Out: io.Discard, Err: io.Discard}), make(chan string)}
	ended := make(chan error, 1)
	go func() { ended <- follow(ctx, t, p, source, "w", show) }()
	show.await("refused")
	source.fail(nil)
	show.await("answers")
	cancel()
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("got %v; want an error about the interrupt", err)
	}
}

func TestWatch_writes_connection_changes_to_standard_error(t *testing.T) {
	t.Parallel()
	var out, errs strings.Builder
	show := (&watchCommand{asJSON: true}).display(cli.Streams{Out: &out, Err: &errs})
	err := show.Refresh(notifier.Outage{Away: true}, nil)
	if err != nil || !strings.Contains(errs.String(), "Redis unavailable") || out.Len() > 0 {
		t.Errorf("got %v, the output %q and the errors %q; want an error about Redis", err, out.String(), errs.String())
	}
}

func TestWatch_names_the_task_queue_that_no_worker_polls(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("w", "r", notifier.Event{Status: notifier.StatusPending})
	ctx, cancel := context.WithCancel(t.Context())
	out := &lines{all: make(chan string, 100)}
	ended := make(chan error, 1)
	go func() {
		ended <- follow(ctx, t, p, new(fakeSource), "w", new(watchCommand).display(cli.Streams{Out: out, Err: io.Discard}))
	}()
	out.skipTo(t, "workflow w  No worker polls the task queue orders")
	cancel()
	<-ended
}

// With --all, the display knows a task from its event and from the summary of its workflow.
func TestWatch_counts_a_waiting_task_once_in_an_outage(t *testing.T) {
	t.Parallel()
	waits := notifier.Event{Kind: notifier.KindStatus, WorkflowID: "w", TaskID: "charge", Status: notifier.StatusWaiting, Reason: "lock"}
	var workflow notifier.Workflow
	workflow.Apply(waits)
	for name, asJSON := range map[string]bool{"lines": false, "JSON": true} {
		var out strings.Builder
		show := (&watchCommand{all: true, asJSON: asJSON}).display(cli.Streams{Out: &out, Err: &out})
		if err := show.Draw(waits); err != nil {
			t.Fatal(err)
		}
		show.SetWorkflows([]*notifier.Summary{workflow.Summary()})
		if err := show.Refresh(notifier.Outage{Away: true}, nil); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), "; 1 task is waiting") {
			t.Errorf("%s: got %q; want a notice about 1 task", name, out.String())
		}
	}
}
