package view

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/notifier"
)

// fullQueue returns the limit "models", whose 2 permits are in use and whose 120 waiting tasks start at 60 a minute.
func fullQueue(change func(*Limit)) Limit {
	values := limits.Values{Concurrency: 2}
	l := Limit{
		Kind: limits.Queue, Name: "models", Base: values, Effective: values, StartsPerMinute: 60,
		Workers: []limitadmin.Worker{{Process: "a/1", Base: values}}, Holders: make([]limitadmin.Holder, 2),
	}
	l.addBacklog(limitadmin.Backlog{Count: 120})
	change(&l)
	return l
}

func stoppedBy(reason limits.Reason, d time.Duration) func(*Limit) {
	return func(l *Limit) { l.Reason, l.NotBefore = reason, time.Now().Add(d) }
}

func pausedByKim(l *Limit) { l.Reason, l.Pause = limits.Paused, &limitadmin.Override{By: "kim"} }

func unserved(l *Limit) { l.Workers, l.LastSeen = nil, time.Now() }

// batch returns a workflow with one running task, and 30 that have been pending in a task queue for two minutes.
func batch(queue string) *notifier.Workflow {
	w, began := new(notifier.Workflow), time.Now().Add(-2*time.Minute)
	w.Apply(notifier.Event{WorkflowID: "w", TaskID: "ask", Call: 1, Attempt: 1, Status: notifier.StatusRunning, Time: began})
	for call := range int64(30) {
		w.Apply(notifier.Event{WorkflowID: "w", Call: 2 + call, TaskQueue: queue, Status: notifier.StatusPending, Time: began})
	}
	return w
}

func with(all ...Limit) Conditions {
	reading := NewReading(all)
	return Conditions{Limits: func() Reading { return reading }}
}

func TestConditions_a_pending_task_names_the_real_reason(t *testing.T) {
	t.Parallel()
	for why, change := range map[string]func(*Limit){
		"2 of 2 in use, drains in about 2m":  func(*Limit) {},
		"2 of 2 in use, drains in about 4m":  func(l *Limit) { l.Backlog.ArrivalsPerMinute = 30 },
		"2 of 2 in use, drains in over 2m":   func(l *Limit) { l.Backlog.ArrivalsPerMinute = 90 },
		"2 of 2 in use":                      func(l *Limit) { l.Backlog, l.Waiters = nil, 0 },
		"out of tokens, drains in about 2m":  stoppedBy(limits.Budget, 2*time.Second),
		"out of tokens, resumes in 10m":      stoppedBy(limits.Budget, 10*time.Minute),
		"backing off, resumes in 40s":        stoppedBy(limits.Backoff, 40*time.Second),
		"paused by kim":                      pausedByKim,
		"1 of 2 in use, drains in about 30s": func(l *Limit) { l.Holders, l.Waiters = l.Holders[:1], 30 },
	} {
		c, w := with(fullQueue(change)), batch("models")
		w.QueueWithoutWorker = "models" // as Temporal sees it
		want := "waiting for limit models (" + why + ")"
		shown := c.Workflow(w.Summary())
		if got := shown.Note().Text; got != "30 tasks "+want || WorkflowStatus(shown) != notifier.StatusWaiting || !shown.Group(time.Now()).NeedsAttention() {
			t.Errorf("got the workflow %s %q; want WAITING, in need of attention, and 30 tasks %s", WorkflowStatus(shown), got, want)
		}
		if b := BatchOf(w, c); b.Groups[1].Note != want || b.Headline() != "0 done, 1 running, 30 waiting for models" {
			t.Errorf("got the batch %q with %q; want %q", b.Headline(), b.Groups[1].Note, want)
		}
	}
}

func TestLimit_counts_no_requeues_as_starts_or_arrivals(t *testing.T) {
	t.Parallel()
	l := fullQueue(func(l *Limit) { l.Backlog.StartsPerMinute, l.Backlog.ArrivalsPerMinute = 60+240, 30+240 })
	if got := l.Drain(time.Now()).String(); got != "about 4m" {
		t.Errorf("drains in %s; want about 4m, as without 240 requeues a minute", got)
	}
	l.StartsPerMinute = 0
	l.addBacklog(*l.Backlog)
	if l.StartsPerMinute != 0 {
		t.Errorf("got the rate %v while workers only requeue; want 0", l.StartsPerMinute)
	}
}

func TestConditions_of_a_workflow(t *testing.T) {
	t.Parallel()
	ofOldWorker := batch("")
	ofOldWorker.QueueWithoutWorker = "models"
	slowProvider := batch("models")
	slowProvider.Apply(notifier.Event{
		WorkflowID: "w", TaskID: "ask", Call: 1, Attempt: 1, Status: notifier.StatusWaiting, Reason: "provider", Wait: &notifier.Wait{Account: "host"},
	})
	retried := new(notifier.Workflow)
	retried.Apply(notifier.Event{WorkflowID: "w", TaskID: "ask", Call: 1, Attempt: 1, Status: notifier.StatusFailed, TaskQueue: "models"})
	retried.Apply(notifier.Event{WorkflowID: "w", TaskID: "ask", Call: 1, Attempt: 2, Status: notifier.StatusPending, Origin: notifier.OriginSource})
	same := func(*Limit) {}
	for name, c := range map[string]struct {
		workflow *notifier.Workflow
		change   func(*Limit)
		want     string
	}{
		"dead workers":                {batch("models"), unserved, "No worker polls the task queue models"},
		"another task queue":          {batch("mail"), pausedByKim, "ask"},
		"a pause that no worker has":  {batch("models"), func(l *Limit) { pausedByKim(l); l.Workers = nil }, "ask"},
		"events without a task queue": {ofOldWorker, pausedByKim, "ask waiting for limit models (paused by kim)"},
		"a retry":                     {retried, pausedByKim, "ask waiting for limit models (paused by kim)"},
		"full because of an account":  {slowProvider, same, "ask waiting for host: , turn expected"},
	} {
		if got := with(fullQueue(c.change)).Workflow(c.workflow.Summary()).Note().Text; got != c.want {
			t.Errorf("%s: got %q; want %q", name, got, c.want)
		}
	}
}

func TestConditions_read_no_limits_for_a_task_that_was_just_scheduled(t *testing.T) {
	t.Parallel()
	reader := &LimitReader{List: func(context.Context) ([]limitadmin.Status, error) {
		t.Error("the limits were read")
		return nil, nil
	}}
	w := new(notifier.Workflow)
	task, _ := w.Apply(notifier.Event{WorkflowID: "w", Call: 1, TaskQueue: "models", Status: notifier.StatusPending, Time: time.Now().Add(time.Minute)})
	if got := (Conditions{Limits: reader.Latest}).Task(task.State); got.Status != notifier.StatusPending {
		t.Errorf("got %s; want PENDING", got.Status)
	}
}

func TestLimit_an_idle_poll_does_not_fill_it(t *testing.T) {
	t.Parallel()
	for age, want := range map[time.Duration]Cause{time.Second: "", time.Minute: Full} {
		l := fullQueue(func(l *Limit) { l.Waiters, l.Holders = 0, []limitadmin.Holder{{Age: age}, {Age: time.Hour}} })
		if got := l.Cause(); got != want {
			t.Errorf("a permit of %s: got the cause %q; want %q", age, got, want)
		}
	}
}

func TestLimit_warns_of_workers_that_disagree(t *testing.T) {
	t.Parallel()
	l := fullQueue(func(*Limit) {})
	if got := l.Warnings(); len(got) > 0 {
		t.Errorf("got %q; want no warning", got)
	}
	l.Workers = append(l.Workers, limitadmin.Worker{Process: "b/2", Base: limits.Values{Concurrency: 20, TokensPerMinute: 500}})
	if got := l.Warnings(); len(got) != 1 || !strings.Contains(got[0], "2 permits on a/1; 20 permits and 500 tokens/min on b/2") {
		t.Errorf("got %q; want both values with their workers", got)
	}
}

func TestRoughly(t *testing.T) {
	t.Parallel()
	var got []string
	for text := range strings.FieldsSeq("-1s 11s 90s 91s 59m40s 83m 47h 100h") {
		d, _ := time.ParseDuration(text)
		got = append(got, Roughly(d))
	}
	if want := strings.Fields("5s 15s 90s 2m 1h 1h20m 47h 4d"); !slices.Equal(got, want) {
		t.Errorf("got %q; want %q", got, want)
	}
}
