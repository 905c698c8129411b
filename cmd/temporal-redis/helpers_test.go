package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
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
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	p, err := notifier.NewPublisher(client, notifier.PublisherOptions{
		Namespace: keys.NamespaceFor("default"), Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		Timeout: time.Minute, DrainTimeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return &eventPublisher{t: t, server: server, BackgroundPublisher: p}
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
	return fmt.Sprint(n)
}

var (
	runs    = notifier.Event{Status: notifier.StatusRunning}
	taskRan = notifier.Event{TaskID: "charge", Call: 1, Attempt: 1, Status: notifier.StatusSuccess}
)

func ends(s notifier.Status) notifier.Event { return notifier.Event{Status: s, Final: true} }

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

// skipTo waits for a line that contains a text.
func (l *lines) skipTo(t *testing.T, text string) {
	t.Helper()
	for {
		line := l.line(t)
		if strings.Contains(line, text) {
			return
		}
	}
}

// next returns the next line of --json.
func (l *lines) next(t *testing.T) (ev notifier.Event) {
	t.Helper()
	line := l.line(t)
	if err := json.Unmarshal([]byte(line), &ev); err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	return ev
}

// watching is a command that runs in the background.
type watching struct {
	t         *testing.T
	out       *lines
	interrupt context.CancelFunc
	exited    chan int
}

func startWatch(t *testing.T, p *eventPublisher, args ...string) *watching {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	w := &watching{t: t, out: &lines{all: make(chan string, 1000)}, interrupt: cancel, exited: make(chan int, 1)}
	env := clitest.LookupIn(p.env())
	go func() { w.exited <- run(ctx, args, cli.Streams{Out: w.out, Err: io.Discard}, env) }()
	return w
}

// wantExit waits for the end of the command, and checks its exit code.
func (w *watching) wantExit(want int) {
	w.t.Helper()
	select {
	case got := <-w.exited:
		if got != want {
			w.t.Errorf("got exit code %d; want %d", got, want)
		}
	case <-time.After(30 * time.Second):
		w.t.Fatal("the command does not end")
	}
}

// wantRunning fails if the command ends now.
func (w *watching) wantRunning() {
	w.t.Helper()
	select {
	case got := <-w.exited:
		w.t.Fatalf("got exit code %d while the workflow runs", got)
	case <-time.After(2 * settleTime):
	}
}

// runCLI runs the program as a shell would.
func runCLI(t *testing.T, env map[string]string, args ...string) (code int, out, err string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = run(context.WithoutCancel(t.Context()), args, cli.Streams{Out: &stdout, Err: &stderr}, clitest.LookupIn(env))
	return code, stdout.String(), stderr.String()
}

var must = testinfra.Must
