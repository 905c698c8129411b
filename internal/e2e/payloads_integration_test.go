//go:build integration

package e2e

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// project is a large argument, which would fill the history.
var project = strings.Repeat("a whole project ", 50_000)

func echoWorkflow(ctx workflow.Context, text string) (string, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	err := workflow.ExecuteActivity(ctx, "echo", text).Get(ctx, &text)
	return text, err
}

func registerEcho(r sdkworker.Registry) {
	r.RegisterWorkflow(echoWorkflow)
	register(r, "echo", func(_ context.Context, text string) (string, error) { return text, nil })
}

func TestLargePayloadsStayOutOfHistory(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t, redistest.WithPersistence())
	s := newSetup(t, server.URL(), withExternalPayloads)
	s.startWorker(t, sdkworker.Options{}, registerEcho)
	run := s.start(ctx, t, echoWorkflow, project)
	var got string
	if err := run.Get(ctx, &got); err != nil || got != project {
		t.Fatalf("got %d bytes, %v; want %d", len(got), err, len(project))
	}
	described, err := s.describe(ctx, run.GetID(), run.GetRunID())
	must(t, err)
	if size := described.GetWorkflowExecutionInfo().GetHistorySizeBytes(); size > 10_000 {
		t.Errorf("got %d bytes of history; want at most 10,000", size)
	}

	replayer, err := sdkworker.NewWorkflowReplayerWithOptions(sdkworker.WorkflowReplayerOptions{Plugins: []sdkworker.Plugin{s.plugin}})
	must(t, err)
	replayer.RegisterWorkflow(echoWorkflow)
	history := newPlainSetup(t).history(ctx, t, run)
	if err := replayer.ReplayWorkflowHistory(nil, history); err != nil {
		t.Errorf("replay: got %v; want no error", err)
	}

	must(t, server.Client(t).FlushAll(ctx).Err())
	other := newSetup(t, server.URL(), withExternalPayloads) // with an empty near cache
	err = other.client.GetWorkflow(ctx, run.GetID(), run.GetRunID()).Get(ctx, &got)
	if err == nil || !strings.Contains(err.Error(), "is not in Redis any more") {
		t.Errorf("got %v for a payload that Redis lost; want an error that says so", err)
	}
}

// The SDK warns of a storage driver that ignores its limit on parallel writes.
func TestLargePayloadsKeepToTheLimitOfTheSDK(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), withExternalPayloads)
	var warnings bytes.Buffer // nothing else uses this client
	logger := sdklog.NewStructuredLogger(slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})))
	logging := dialSetup(t, client.Options{Plugins: []client.Plugin{s.plugin}, Logger: logger})
	logging.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), WorkflowRunTimeout: time.Minute}, echoWorkflow, project)
	if warnings.Len() > 0 {
		t.Errorf("got the warnings %s; want none", &warnings)
	}
}

// While Redis is down, new payloads go into the history, and reads of stored payloads wait.
func TestLargePayloadsSurviveAnOutage(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t, redistest.WithPersistence())
	s := newSetup(t, server.URL(), withExternalPayloads)
	run := s.start(ctx, t, echoWorkflow, project)

	server.Kill()
	other := newSetup(t, server.URL(), withExternalPayloads)
	other.queue = s.queue
	other.startWorker(t, sdkworker.Options{}, registerEcho)
	other.untilNotReady(ctx, t)
	s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_WORKFLOW_TASK_STARTED)
	server.MustRestart(t)
	var got string
	if err := run.Get(ctx, &got); err != nil || got != project {
		t.Errorf("got %d bytes, %v; want %d", len(got), err, len(project))
	}
}

func TestWorkflowStartInAnOutageWaitsOnlyIfItsArgumentDoesNotFitIntoHistory(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, withExternalPayloads)
	const fitsIntoHistory, fitsOnlyIntoRedis = 1_700_000, 2_800_000
	s.proxy.ResetCommands()
	start := func(ctx context.Context, size int) error {
		options := client.StartWorkflowOptions{ID: newID(), TaskQueue: s.queue, WorkflowRunTimeout: time.Minute}
		_, err := s.client.ExecuteWorkflow(ctx, options, echoWorkflow, strings.Repeat("x", size))
		return err
	}
	must(t, start(ctx, 100_000))
	configs, _, err := s.plugin.Conns(ctx)
	must(t, err)
	testinfra.EventuallyContext(ctx, t, "the client notices the outage", func() bool { return !configs.Health().Available() })
	if err := start(ctx, fitsIntoHistory); err != nil {
		t.Errorf("an argument that fits into history: %v", err)
	}
	short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if err := start(short, fitsOnlyIntoRedis); err == nil || short.Err() == nil {
		t.Errorf("got %v for an argument that fits only into Redis; want it to wait until the context ends", err)
	}
	time.AfterFunc(300*time.Millisecond, s.proxy.Heal)
	must(t, start(ctx, fitsOnlyIntoRedis))
}

// SDK 1.50 stores a result with a context that it cancels when the time of a stop is over.
func TestLargeResultSurvivesAStop(t *testing.T) {
	t.Parallel()
	const fitsOnlyIntoRedis = 2_800_000
	for name, isLate := range map[string]bool{"within the stop's timeout": false, "waiting for Redis after it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t, withExternalPayloads)
			other := newSetup(t, s.directURL, withExternalPayloads)
			other.queue = s.queue
			other.startWorker(t, sdkworker.Options{LocalActivityWorkerOnly: true}, func(r sdkworker.Registry) { r.RegisterWorkflow(echoOnce) })

			options := sdkworker.Options{DisableWorkflowWorker: true}
			if isLate {
				options.WorkerStopTimeout = 5 * time.Second // the code has to return, and the SDK to start storing, within it
			}
			started := make(chan struct{})
			w := s.startWorker(t, options, func(r sdkworker.Registry) {
				register(r, "echo", func(ctx context.Context, text string) (string, error) {
					close(started)
					<-activity.GetWorkerStopChannel(ctx)
					return strings.Repeat(text, fitsOnlyIntoRedis), nil
				})
			})
			run := other.start(ctx, t, echoOnce, "x")
			<-started
			if isLate {
				s.cut(ctx, t)
			}
			w.Stop()
			s.proxy.Heal()

			var got string
			if err := run.Get(ctx, &got); err != nil || len(got) != fitsOnlyIntoRedis {
				t.Errorf("got %d bytes, %v; want %d", len(got), err, fitsOnlyIntoRedis)
			}
		})
	}
}

func echoOnce(ctx workflow.Context, text string) (string, error) {
	err := workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, attempts(1)), "echo", text).Get(ctx, &text)
	return text, err
}

// Promise: payloads-wait
func TestLargeResultWaitsForRedis(t *testing.T) {
	t.Parallel()
	returnDuringAnOutage(t, 1_700_000) // too large for history only in base64
}

func returnDuringAnOutage(t *testing.T, size int) {
	ctx := testContext(t)
	s := newCuttable(t, withExternalPayloads)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(repeatWorkflow)
		register(r, "repeat", func(_ context.Context, text string, times int) (string, error) {
			s.proxy.ResetCommands()
			time.AfterFunc(beyondTight, s.proxy.Heal)
			return strings.Repeat(text, times), nil
		})
	})
	var got int
	if err := s.start(ctx, t, repeatWorkflow, "x", size).Get(ctx, &got); err != nil || got != size {
		t.Errorf("got %d bytes, %v; want %d", got, err, size)
	}
}

// repeatWorkflow has an activity with one attempt repeat a text.
func repeatWorkflow(ctx workflow.Context, text string, times int) (int, error) {
	options := attempts(1)
	options.StartToCloseTimeout, options.HeartbeatTimeout = tight, tight
	options.ScheduleToCloseTimeout = tight + time.Second
	err := workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, options), "repeat", text, times).Get(ctx, &text)
	return len(text), err
}
