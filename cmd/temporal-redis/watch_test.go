package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/notifier"
)

// eventPublisher publishes events as the plugin does.
type eventPublisher struct {
	t      *testing.T
	server *miniredis.Miniredis
	*notifier.BackgroundPublisher
}

func newEventPublisher(t *testing.T) *eventPublisher {
	t.Helper()
	server := miniredis.RunT(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	p, err := notifier.NewPublisher(client, notifier.PublisherOptions{
		Namespace: keys.NamespaceFor("default"), Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return &eventPublisher{t, server, p}
}

func (p *eventPublisher) env() map[string]string {
	return map[string]string{"REDIS_URL": "redis://" + p.server.Addr()}
}

// publish publishes events of a run and waits until they are in Redis.
func (p *eventPublisher) publish(workflow, run string, events ...notifier.Event) {
	p.t.Helper()
	for _, ev := range events {
		ev.WorkflowID, ev.RunID = workflow, run
		if err := p.Publish(ev); err != nil {
			p.t.Fatal(err)
		}
	}
	if err := p.Flush(p.t.Context()); err != nil {
		p.t.Fatal(err)
	}
}

// append publishes an event of a run and returns its id.
func (p *eventPublisher) append(workflow, run string, ev notifier.Event) (id string) {
	p.t.Helper()
	ev.WorkflowID, ev.RunID = workflow, run
	n, err := p.Append(p.t.Context(), ev)
	if err != nil {
		p.t.Fatal(err)
	}
	return jsonNumber(n)
}

var (
	runs    = notifier.Event{Status: notifier.StatusRunning}
	taskRan = notifier.Event{TaskID: "charge", Call: 1, Attempt: 1, Status: notifier.StatusSuccess}
)

func ends(s notifier.Status) notifier.Event { return notifier.Event{Status: s, Final: true} }

func TestWatch_exits_with_the_status_of_the_workflow(t *testing.T) {
	t.Parallel()
	for status, want := range map[notifier.Status]int{
		notifier.StatusSuccess: 0, notifier.StatusFailed: exitWorkflowFailed, notifier.StatusTimedOut: exitWorkflowTimedOut, notifier.StatusCanceled: exitWorkflowCanceled,
	} {
		t.Run(string(status), func(t *testing.T) {
			t.Parallel()
			p := newEventPublisher(t)
			p.publish("order 17", "r", runs, taskRan, ends(status))
			code, out, errs := runCLI(t, p.env(), "watch", "order 17")
			if code != want || !strings.Contains(out, "SUCCESS   charge") || !strings.Contains(out, string(status)+" ") || errs != "" && want == 0 {
				t.Errorf("got exit code %d, output\n%s%s", code, out, errs)
			}
		})
	}
}

// lines collects the output of a command by line.
type lines struct {
	mu   sync.Mutex
	part bytes.Buffer
	all  chan string
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.part.Write(b)
	for {
		line, err := l.part.ReadString('\n')
		if err != nil {
			l.part.Reset()
			l.part.WriteString(line)
			return len(b), nil
		}
		l.all <- line
	}
}

func (l *lines) line(t *testing.T) (line string) {
	t.Helper()
	select {
	case line = <-l.all:
	case <-time.After(30 * time.Second):
		t.Fatal("got no output")
	}
	return line
}

func (l *lines) next(t *testing.T) (ev notifier.Event) {
	t.Helper()
	line := l.line(t)
	if err := json.Unmarshal([]byte(line), &ev); err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	return ev
}

// startWatch runs a command until it ends, or until code(true) stops it.
func startWatch(t *testing.T, p *eventPublisher, args ...string) (out *lines, code func(stop bool) int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	out = &lines{all: make(chan string, 1000)}
	ended := make(chan int, 1)
	env := p.env()
	go func() {
		ended <- run(ctx, args, streams{out, io.Discard}, func(name string) (string, bool) { v, ok := env[name]; return v, ok })
	}()
	t.Cleanup(cancel)
	return out, func(stop bool) int {
		t.Helper()
		if stop {
			cancel()
		}
		select {
		case code := <-ended:
			return code
		case <-time.After(30 * time.Second):
			t.Fatal("the command does not end")
			return -1
		}
	}
}

func TestWatch_prints_events_while_they_happen(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("order", "earlier", runs, ends(notifier.StatusFailed)) // an earlier run with the same id
	p.publish("order", "r", runs)
	out, code := startWatch(t, p, "watch", "--json", "order")
	for _, want := range []string{"FAILED", "RUNNING"} { // in the order of their ids
		if ev := out.next(t); string(ev.Status) != want || !ev.Snapshot {
			t.Errorf("got %+v first; want %s", ev, want)
		}
	}
	p.publish("order", "r", taskRan)
	ev := out.next(t)
	if ev.TaskID != "charge" || ev.Snapshot || ev.ID == 0 {
		t.Errorf("got %+v", ev)
	}
	p.publish("order", "r", ends(notifier.StatusSuccess))
	if ev := out.next(t); ev.Status != notifier.StatusSuccess || !ev.Final {
		t.Errorf("got %+v", ev)
	}
	if got := code(false); got != 0 {
		t.Errorf("got exit code %d", got)
	}
	_, text, _ := runCLI(t, p.env(), "watch", "order", "--json", "--after", jsonNumber(ev.ID))
	if strings.Count(text, "\n") != 1 || !strings.Contains(text, `"SUCCESS"`) {
		t.Errorf("--after %d: got\n%s", ev.ID, text)
	}
}

func jsonNumber(n int64) string {
	text, _ := json.Marshal(n)
	return string(text)
}

func TestWatch_prints_events_of_all_workflows(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("old", "r", runs)
	out, code := startWatch(t, p, "watch", "--all", "--json")
	if ev := out.next(t); ev.WorkflowID != "old" {
		t.Errorf("got %+v", ev)
	}
	p.publish("new", "r", runs, ends(notifier.StatusSuccess))
	for _, want := range []notifier.Status{notifier.StatusRunning, notifier.StatusSuccess} {
		if ev := out.next(t); ev.WorkflowID != "new" || ev.Status != want {
			t.Errorf("got %+v; want %s", ev, want)
		}
	}
	if got := code(true); got != 0 {
		t.Errorf("got exit code %d after the interrupt", got)
	}
}

func TestWatch_waits_for_workflows_that_have_not_started(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("first", "r", runs, ends(notifier.StatusSuccess))
	out, code := startWatch(t, p, "watch", "first", "second", "third")
	for line := ""; !strings.Contains(line, "-         workflow third  not started yet, in namespace default"); {
		line = out.line(t)
	}
	p.publish("third", "r", runs, ends(notifier.StatusTimedOut))
	p.publish("second", "r", runs, ends(notifier.StatusCanceled))
	if got := code(false); got != exitWorkflowCanceled {
		t.Errorf("got exit code %d; want that of the first workflow that did not succeed", got)
	}
}

func TestWatch_filters_by_status(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("order", "r", runs, taskRan, ends(notifier.StatusFailed))
	for _, flags := range [][]string{{"--json"}, nil} {
		_, out, _ := runCLI(t, p.env(), append([]string{"watch", "order", "--status", "failed,timed_out"}, flags...)...)
		if strings.Count(out, "\n") != 1 || !strings.Contains(out, "FAILED") {
			t.Errorf("%v: got %q", flags, out)
		}
	}
}

// stillWatches fails if the command ends now. The returned function waits for its end.
func stillWatches(t *testing.T, code func(bool) int) (end func() int) {
	t.Helper()
	ended := make(chan int, 1)
	go func() { ended <- code(false) }()
	select {
	case got := <-ended:
		t.Fatalf("got exit code %d while the workflow runs", got)
	case <-time.After(2 * settleTime):
	}
	return func() int { return <-ended }
}

func TestWatch_waits_for_the_newest_run(t *testing.T) {
	t.Parallel()
	at := func(second int, ev notifier.Event) notifier.Event {
		ev.Time = time.Date(2026, 11, 29, 12, 0, second, 0, time.UTC)
		return ev
	}
	for name, publish := range map[string]func(*eventPublisher) (flags []string){
		"that was reset": func(p *eventPublisher) []string { // it publishes nothing of its own until its end
			p.publish("order", "r", runs, ends(notifier.StatusFailed))
			return []string{"--after", p.append("order", "newest", taskRan)}
		},
		"whose worker has a slow clock": func(p *eventPublisher) []string {
			p.publish("order", "r", at(0, runs), at(5, ends(notifier.StatusFailed)))
			p.publish("order", "newest", at(3, runs), at(4, taskRan))
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newEventPublisher(t)
			_, code := startWatch(t, p, append([]string{"watch", "order"}, publish(p)...)...)
			end := stillWatches(t, code)
			p.publish("order", "newest", ends(notifier.StatusSuccess))
			if got := end(); got != 0 {
				t.Errorf("got exit code %d", got)
			}
		})
	}
}

func TestWatch_ends_if_a_task_outlives_its_run(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string]func(first, last string) []string{
		"from now":      func(_, _ string) []string { return nil },
		"from an event": func(first, _ string) []string { return []string{"--after", first} },
		"from the last": func(_, last string) []string { return []string{"--after", last} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newEventPublisher(t)
			first := p.append("order", "earlier", runs)
			p.publish("order", "earlier", ends(notifier.StatusFailed))
			p.publish("order", "r", runs, ends(notifier.StatusSuccess))
			last := p.append("order", "earlier", taskRan)
			_, code := startWatch(t, p, append([]string{"watch", "order"}, flags(first, last)...)...)
			if got := code(false); got != 0 {
				t.Errorf("got exit code %d", got)
			}
		})
	}
}
