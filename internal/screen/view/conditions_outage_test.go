package view

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/notifier"
)

func TestConditions_blame_no_worker_for_a_queue_limit_in_an_outage(t *testing.T) {
	t.Parallel()
	limited := limitadmin.Status{Kind: limits.Queue, Name: "llm", Workers: make([]limitadmin.Worker, 1)}
	for name, test := range map[string]struct {
		queue   string
		wasRead bool // the limits were read before the outage
		want    string
		task    notifier.Status
	}{
		"a queue with a limit": {queue: "llm", wasRead: true, want: "call waiting for Redis", task: notifier.StatusPaused},
		"another queue":        {queue: "mail", wasRead: true, want: "No worker polls the task queue mail", task: notifier.StatusPending},
		"unknown limits":       {queue: "llm", want: "call waiting for Redis, or for a worker of the task queue llm", task: notifier.StatusPending},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var outage error
				reader := &LimitReader{List: func(context.Context) ([]limitadmin.Status, error) { return []limitadmin.Status{limited}, outage }}
				if test.wasRead {
					reader.Latest()
				}
				<-time.After(time.Hour)
				outage = notifier.ErrUnavailable

				var w notifier.Workflow
				w.Apply(notifier.Event{Kind: notifier.KindStatus, TaskID: "call", Call: 1, TaskQueue: test.queue, Status: notifier.StatusPending})
				w.QueueWithoutWorker = test.queue
				c := Conditions{Outage: notifier.Outage{Away: true}, Limits: reader.Latest}
				if note, task := c.Workflow(w.Summary()).Note().Text, c.Task(w.Tasks[0].State).Status; note != test.want || task != test.task {
					t.Errorf("got %q and a task that is %s; want %q and %s", note, task, test.want, test.task)
				}
			})
		})
	}
}
