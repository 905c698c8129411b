package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
)

func TestWatch_exits_with_the_status_of_the_workflow(t *testing.T) {
	t.Parallel()
	for status, want := range map[notifier.Status]int{
		notifier.StatusSuccess:  exitOK,
		notifier.StatusFailed:   exitWorkflowFailed,
		notifier.StatusTimedOut: exitWorkflowTimedOut,
		notifier.StatusCanceled: exitWorkflowCanceled,
	} {
		t.Run(string(status), func(t *testing.T) {
			t.Parallel()
			p := newEventPublisher(t)
			p.publish("order 17", "r", runs, taskRan, ends(status))
			code, out, errs := runCLI(t, p.env(), "watch", "order 17")
			if code != want || !strings.Contains(out, "SUCCESS   charge") || !strings.Contains(out, string(status)+" ") {
				t.Errorf("got exit code %d, output\n%swant %d, and lines for the task and the workflow", code, out, want)
			}
			if errs != "" {
				t.Errorf("got errors %q; want none", errs)
			}
		})
	}
}

func TestWatch_prints_events_while_they_happen(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("order", "earlier", runs, ends(notifier.StatusFailed)) // an earlier run with the same id
	p.publish("order", "r", runs)
	w := startWatch(t, p, "watch", "--json", "order")
	for _, want := range []string{"FAILED", "RUNNING"} { // in the order of their ids
		if ev := w.out.next(t); string(ev.Status) != want || !ev.Snapshot {
			t.Errorf("got %+v first; want %s", ev, want)
		}
	}
	p.publish("order", "r", taskRan)
	ev := w.out.next(t)
	if ev.TaskID != "charge" || ev.Snapshot || ev.ID == 0 {
		t.Errorf("got %+v; want the event of charge, with its id", ev)
	}
	p.publish("order", "r", ends(notifier.StatusSuccess))
	for _, task := range []string{"charge", ""} { // the task had no final status yet
		if ev := w.out.next(t); ev.TaskID != task || ev.Status != notifier.StatusSuccess || !ev.Final {
			t.Errorf("got %+v; want the final SUCCESS of %q", ev, task)
		}
	}
	w.wantExit(exitOK)
	_, text, _ := runCLI(t, p.env(), "watch", "order", "--json", "--after", fmt.Sprint(ev.ID))
	if strings.Count(text, "\n") != 2 || strings.Count(text, `"final":true`) != 2 {
		t.Errorf("--after %d: got\n%swant only the ends of the task and the workflow", ev.ID, text)
	}
}

func TestWatch_prints_events_of_all_workflows(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("old", "r", runs)
	w := startWatch(t, p, "watch", "--all", "--json")
	if ev := w.out.next(t); ev.WorkflowID != "old" {
		t.Errorf("got %+v; want the state of old", ev)
	}
	p.publish("new", "r", runs, ends(notifier.StatusSuccess))
	for _, want := range []notifier.Status{notifier.StatusRunning, notifier.StatusSuccess} {
		if ev := w.out.next(t); ev.WorkflowID != "new" || ev.Status != want {
			t.Errorf("got %+v; want %s", ev, want)
		}
	}
	w.interrupt()
	w.wantExit(exitOK)
}

func TestWatch_waits_for_workflows_that_have_not_started(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("first", "r", runs, ends(notifier.StatusSuccess))
	w := startWatch(t, p, "watch", "first", "second", "third")
	w.out.skipTo(t, "-         workflow third  not started yet, in namespace default")
	p.publish("third", "r", runs, ends(notifier.StatusTimedOut))
	p.publish("second", "r", runs, ends(notifier.StatusCanceled))
	w.wantExit(exitWorkflowCanceled) // of the first workflow that did not succeed
}

func TestWatch_filters_by_status(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("order", "r", runs, taskRan, ends(notifier.StatusFailed))
	for _, flags := range [][]string{{"--json"}, nil} {
		_, out, _ := runCLI(t, p.env(), append([]string{"watch", "order", "--status", "failed,timed_out"}, flags...)...)
		if strings.Count(out, "\n") != 1 || !strings.Contains(out, "FAILED") {
			t.Errorf("%v: got %q; want only the line with FAILED", flags, out)
		}
	}
}

func TestWatch_filters_by_the_statuses_that_only_its_table_shows(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	terminated := ends(notifier.StatusFailed)
	terminated.Reason = "terminated: wrong input"
	p.publish("stopped", "r", runs, taskRan, terminated)
	p.publish("failed", "r", runs, taskRan, ends(notifier.StatusFailed))
	for _, flags := range [][]string{{"--json"}, nil} {
		_, out, _ := runCLI(t, p.env(), append([]string{"watch", "stopped", "failed", "--status", "terminated,failing,unknown"}, flags...)...)
		if strings.Count(out, "\n") != 1 || !strings.Contains(out, "terminated: wrong input") {
			t.Errorf("%v: got %q; want only the termination, with its reason", flags, out)
		}
	}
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
			w := startWatch(t, p, append([]string{"watch", "order"}, publish(p)...)...)
			w.wantRunning()
			p.publish("order", "newest", ends(notifier.StatusSuccess))
			w.wantExit(exitOK)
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
			w := startWatch(t, p, append([]string{"watch", "order"}, flags(first, last)...)...)
			w.wantExit(exitOK)
		})
	}
}

// Newer versions of Redis reject SUBSCRIBE when their memory is full.
func TestWatch_reports_that_Redis_is_out_of_memory(t *testing.T) {
	t.Parallel()
	redis := mini.Start(t)
	redis.Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
		if !strings.HasSuffix(command, "SUBSCRIBE") {
			return false
		}
		c.WriteError("OOM command not allowed when used memory > 'maxmemory'.")
		return true
	})
	code, _, errs := runCLI(t, map[string]string{"REDIS_URL": "redis://" + redis.Addr()}, "watch", "order-17", "--timeout", "3s")
	if code != exitFailed || !strings.Contains(errs, "OOM command not allowed when used memory") {
		t.Errorf("got exit code %d, errors %q; want the error of Redis", code, errs)
	}
}
