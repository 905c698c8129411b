//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// eventsOf runs a function as a workflow to its end, and returns its events.
func eventsOf(t *testing.T, function any, o client.StartWorkflowOptions, w sdkworker.Options) []notifier.Event {
	t.Helper()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.startWorker(t, w, func(r sdkworker.Registry) {
		r.RegisterWorkflowWithOptions(function, workflow.RegisterOptions{Name: "ends"})
	})
	o.ID = newID()
	collect := s.watch(ctx, t, o.ID)
	s.startWith(ctx, t, o, "ends")
	return collect()
}

// refusal is an error type that a user defines.
type refusal struct{}

func (*refusal) Error() string { return "not today" }

// The last status of a run is that of Temporal's history, even if the workflow's code returned
// something else.
//
// Promise: final-event
func TestTheLastStatusIsThatOfTheHistory(t *testing.T) {
	t.Parallel()
	failOnPanic := sdkworker.Options{WorkflowPanicPolicy: sdkworker.FailWorkflow}
	plain := newPlainSetup(t)
	var signaled atomic.Bool
	for name, test := range map[string]struct {
		workflow any
		start    client.StartWorkflowOptions
		worker   sdkworker.Options
		want     notifier.Status
		reason   string // part of the event's reason
	}{
		"a success": {workflow: func(workflow.Context) (string, error) { return "done", nil }, want: notifier.StatusSuccess},
		"a result that cannot be encoded": {
			workflow: func(workflow.Context) (any, error) { return make(chan int), nil },
			want:     notifier.StatusFailed, reason: "chan int",
		},
		"a result over the size limit": {
			workflow: func(workflow.Context) (string, error) { return strings.Repeat("x", 3<<20), nil },
			worker:   sdkworker.Options{DisablePayloadErrorLimit: true}, // with server 1.31, the SDK would retry the task forever
			want:     notifier.StatusFailed, reason: "size limit",
		},
		"an error type that the retry policy leaves out": {
			workflow: func(workflow.Context) error { return &refusal{} },
			start:    client.StartWorkflowOptions{RetryPolicy: &temporal.RetryPolicy{NonRetryableErrorTypes: []string{"refusal"}}},
			want:     notifier.StatusFailed, reason: "not today",
		},
		"a retry that would pass the execution timeout": {
			workflow: func(workflow.Context) error { return errors.New("not today") },
			start: client.StartWorkflowOptions{
				WorkflowExecutionTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Hour},
			},
			want: notifier.StatusFailed, reason: "not today",
		},
		"a panic that fails the workflow": {
			workflow: func(workflow.Context) error { panic("not today") },
			worker:   failOnPanic, want: notifier.StatusFailed, reason: "panic",
		},
		"a panic beside the workflow's main function": {
			workflow: func(ctx workflow.Context) error {
				workflow.Go(ctx, func(workflow.Context) { panic("not today") })
				return workflow.Sleep(ctx, time.Hour)
			},
			worker: failOnPanic, want: notifier.StatusFailed, reason: "panic",
		},
		// The server rejects a completion if a signal has arrived meanwhile, and the code runs
		// again.
		"a failure after a signal that came while the code returned its success": {
			workflow: func(ctx workflow.Context) error {
				if workflow.GetSignalChannel(ctx, "object").ReceiveAsync(nil) {
					return errors.New("somebody objects")
				}
				isFirstRun := !signaled.Swap(true)
				if isFirstRun {
					return plain.client.SignalWorkflow(context.Background(), workflow.GetInfo(ctx).WorkflowExecution.ID, "", "object", nil)
				}
				return nil
			},
			want: notifier.StatusFailed, reason: "somebody objects",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			events := eventsOf(t, test.workflow, test.start, test.worker)
			if last := events[len(events)-1]; last.Status != test.want || !strings.Contains(last.Reason, test.reason) {
				t.Errorf("got %s, %q; want %s, %q", last.Status, last.Reason, test.want, test.reason)
			}
		})
	}
}

// If a new run follows a retry or continue-as-new, subscribers get its PENDING immediately. They
// get an end of the first run only if it failed.
func TestSubscribersGetTheNextRun(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		first func(ctx workflow.Context) error
		ends  notifier.Status // of the first run
	}{
		"retried": {
			first: func(workflow.Context) error { return errors.New("try again") },
			ends:  notifier.StatusFailed,
		},
		"continued as new": {
			first: func(ctx workflow.Context) error { return workflow.NewContinueAsNewError(ctx, "ends") },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			succeedsInTheSecondRun := func(ctx workflow.Context) error {
				if info := workflow.GetInfo(ctx); info.Attempt > 1 || info.ContinuedExecutionRunID != "" {
					return nil
				}
				return test.first(ctx)
			}
			retrying := client.StartWorkflowOptions{RetryPolicy: &temporal.RetryPolicy{InitialInterval: 100 * time.Millisecond}}
			events := eventsOf(t, succeedsInTheSecondRun, retrying, sdkworker.Options{})

			first, last := events[0].RunID, events[len(events)-1]
			if last.Status != notifier.StatusSuccess || last.RunID == first {
				t.Errorf("got %+v as the last event; want SUCCESS of the next run", last)
			}
			var ended notifier.Status
			pending := false
			for _, ev := range events {
				if ev.RunID == last.RunID && ev.Status == notifier.StatusPending {
					pending = true
				}
				if ev.RunID == first && ev.Status.Terminal() {
					ended = ev.Status
				}
			}
			if ended != test.ends || !pending {
				t.Errorf("got the end %q of the first run; want %q; got PENDING of the next: %t",
					ended, test.ends, pending)
			}
		})
	}
}

// The other server does not know the workflows, and its worker polls last.
func TestFinalEventsComeFromTheServerOfEachWorker(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, err := devserver.Start(ctx, nil)
	must(t, err)
	t.Cleanup(server.Stop)
	first := newSetup(t, redistest.Shared(t).URL())
	second := dialSetup(t, client.Options{HostPort: server.Addr(), Plugins: []client.Plugin{first.plugin}})
	both := []*setup{first, second}
	for _, s := range both {
		s.serve(t, sdkworker.Options{}, succeed)
	}

	var runs []client.WorkflowRun
	for _, s := range slices.Repeat(both, 10) {
		runs = append(runs, s.start(ctx, t, callActivities, calls{Options: attempts(withSpare)}))
	}
	for _, run := range runs {
		events := first.events(ctx, t, run.GetID())
		if last := events[len(events)-1]; last.Status != notifier.StatusSuccess {
			t.Errorf("got the final event %+v; want SUCCESS", last)
		}
	}
}

func TestFinalEventComesFromAServerThatSendsRawHistory(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, err := devserver.Start(ctx, map[string]string{"frontend.sendRawWorkflowHistory": "true"})
	must(t, err)
	t.Cleanup(server.Stop)
	s := newSetup(t, redistest.Shared(t).URL())
	s.client = dialSetup(t, client.Options{HostPort: server.Addr(), Plugins: []client.Plugin{s.plugin}}).client
	s.startWorker(t, sdkworker.Options{}, registerTwoTasks)

	run := s.start(ctx, t, twoTasks, noError)
	events := s.events(ctx, t, run.GetID())
	if end := events[len(events)-1]; end.Status != notifier.StatusSuccess {
		t.Errorf("the worker published the end %+v; want SUCCESS", end)
	}
	end, err := worker.NewStatusSource(s.client, nil).Run(ctx, run.GetID())
	if err != nil || !end.Final || end.Status != notifier.StatusSuccess {
		t.Errorf("the status source reports %+v, %v; want the final SUCCESS", end, err)
	}
}

// When the SDK evicts a run from its cache, a deferred call that uses the SDK panics. The run stays open.
func TestEvictedRunWithADeferredCallKeepsNoRequestOpen(t *testing.T) {
	t.Parallel()
	sleeps := func(ctx workflow.Context) error {
		ctx, cancel := workflow.WithCancel(ctx)
		defer cancel()
		return workflow.Sleep(ctx, time.Hour)
	}
	for name, code := range map[string]func(workflow.Context) error{
		"a deferred cancel": sleeps,
		"a deferred activity": func(ctx workflow.Context) error {
			defer workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, attempts(1)), "act")
			return workflow.Sleep(ctx, time.Hour)
		},
		"a result that is not set yet": func(ctx workflow.Context) (err error) {
			defer func() { _ = err.Error() }()
			return workflow.Sleep(ctx, time.Hour)
		},
		"a wrapped panic": func(ctx workflow.Context) error {
			defer func() { panic(fmt.Errorf("the order has failed: %v", recover())) }()
			return sleeps(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			var descriptions, longPolls atomic.Int32
			s.beforeRequests(t, func(_ context.Context, request any) error {
				switch request := request.(type) {
				case *workflowservice.RespondWorkflowTaskCompletedRequest:
					return serviceerror.NewNotFound("the task has timed out") // makes the SDK evict the run
				case *workflowservice.DescribeWorkflowExecutionRequest:
					descriptions.Add(1)
				case *workflowservice.GetWorkflowExecutionHistoryRequest:
					if request.GetWaitNewEvent() {
						longPolls.Add(1)
					}
				}
				return nil
			})
			s.startWorker(t, sdkworker.Options{WorkflowPanicPolicy: sdkworker.FailWorkflow}, func(r sdkworker.Registry) {
				r.RegisterWorkflowWithOptions(code, workflow.RegisterOptions{Name: "evicted"})
			})
			s.start(ctx, t, "evicted")
			testinfra.EventuallyContext(ctx, t, "the worker asks whether the run has ended", func() bool { return descriptions.Load()+longPolls.Load() > 0 })
			if got := longPolls.Load(); got > 0 {
				t.Errorf("got %d long polls for the end of a run that was only evicted; want none", got)
			}
		})
	}
}

// The worker replays the whole run for each such query.
func TestQueryOfAClosedWorkflowDoesNotReadItsEndAgain(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var readsOfTheEnd atomic.Int32
	s.beforeRequests(t, func(_ context.Context, request any) error {
		read, _ := request.(*workflowservice.GetWorkflowExecutionHistoryRequest)
		if read.GetHistoryEventFilterType() == enums.HISTORY_EVENT_FILTER_TYPE_CLOSE_EVENT {
			readsOfTheEnd.Add(1)
		}
		return nil
	})
	answers := func(ctx workflow.Context) error {
		return workflow.SetQueryHandler(ctx, "state", func() (string, error) { return "done", nil })
	}
	w := s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflowWithOptions(answers, workflow.RegisterOptions{Name: "answers"})
	})
	run := s.start(ctx, t, "answers")
	s.events(ctx, t, run.GetID())
	before := readsOfTheEnd.Load()

	for range 3 {
		must(t, onlyError(s.client.QueryWorkflow(ctx, run.GetID(), run.GetRunID(), "state")))
	}
	w.Stop()
	must(t, s.plugin.Close(ctx)) // waits for the reads
	if after := readsOfTheEnd.Load(); before == 0 || after != before {
		t.Errorf("the worker has read the end %d times for the final event, and %d times for queries; want only the former", before, after-before)
	}
}
