//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// lockThenHold runs an activity with a config under a lock, and again inside a hold. Each has one attempt.
func lockThenHold(ctx workflow.Context, config temporalredis.Ref, name string) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		TaskQueue:           stepsOf(workflow.GetInfo(ctx).TaskQueueName),
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	step := func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(temporalredis.WithConfig(ctx, config), "useConfig").Get(ctx, nil)
	}
	if err := step(temporalredis.WithLock(ctx, "lock/"+name)); err != nil {
		return err
	}
	return temporalredis.RunLocked(ctx, "hold/"+name, step)
}

// stepsOf returns the task queue of the activities. That of a workflow with a hold cannot have a limit.
func stepsOf(queue string) string { return queue + "-steps" }

func (s *setup) serveLockThenHold(t *testing.T, steps *atomic.Int64) {
	t.Helper()
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(lockThenHold) })
	forSteps := &setup{client: s.client, queue: stepsOf(s.queue)}
	forSteps.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		register(r, "useConfig", func(ctx context.Context) error {
			steps.Add(1)
			<-time.After(brief)
			_, err := temporalredis.Config[stepConfig](ctx)
			return err
		})
	})
}

func limitingQueue(queue string, concurrency int) option {
	return func(o *worker.Options) { o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: concurrency}} }
}

// statOf returns a number of INFO.
func statOf(t *testing.T, admin *redis.Client, section, name string) int {
	t.Helper()
	n, err := strconv.Atoi(admin.InfoMap(t.Context(), section).Item(section, name))
	must(t, err)
	return n
}

func TestWorkersRunOnAManagedRedisThroughChangesOfItsPassword(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	options := []redistest.Option{redistest.WithConfig("maxclients", "30")}
	for _, command := range []string{"CONFIG", "CLIENT", "COMMAND", "PSUBSCRIBE"} {
		options = append(options, redistest.WithConfig("rename-command", command, ""))
	}
	server := redistest.Start(t, options...)
	admin, file := server.ControlClient(t), filepath.Join(t.TempDir(), "password")
	require := func(password string) {
		change := admin.TxPipeline()
		change.Do(ctx, "acl", "deluser", "worker") // closes its connections, as an expired token does
		change.Do(ctx, "acl", "setuser", "worker", "on", ">"+password, "~*", "&*", "+@all")
		_, err := change.Exec(ctx)
		must(t, err)
	}
	save := func(password string) { must(t, os.WriteFile(file, []byte(password+"\n"), 0o600)) }
	require("first")
	save("first")

	var steps atomic.Int64
	var s *setup
	queue := newID()
	for range 2 {
		s = newSetup(t, "redis://worker@"+server.Addr()+"?pool_size=2", withoutNearCache, limitingQueue(stepsOf(queue), 4),
			func(o *worker.Options) { o.Redis.PasswordFile = file })
		s.queue = queue
		s.serveLockThenHold(t, &steps)
	}
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	all, err := hub.SubscribeAll(ctx)
	must(t, err)

	const perChange = 6 // an overloaded Temporal loses tasks, also without the plugin, and these have one attempt
	for _, change := range []func(){
		func() { save("second"); require("second") },
		func() { require("third"); s.untilNotReady(ctx, t); save("third") },
		func() { save(""); require("fourth"); s.untilNotReady(ctx, t); save("fourth") },
	} {
		steps.Store(0)
		config := s.save(ctx, t, temporalredis.Entry{ID: newID(), Value: stepConfig{"any"}})[0]
		var runs []client.WorkflowRun
		for i := range perChange {
			runs = append(runs, s.start(ctx, t, lockThenHold, config, fmt.Sprint(i%2)))
		}
		testinfra.EventuallyContext(ctx, t, "locks and holds are in use", func() bool { return steps.Load() > perChange })
		change()
		for _, run := range runs {
			must(t, run.Get(ctx, nil))
		}
		if n := steps.Load(); n != 2*perChange {
			t.Errorf("got %d steps; want %d", n, 2*perChange)
		}
		awaitSuccesses(t, all, perChange)
	}
	if n := statOf(t, admin, "Stats", "rejected_connections"); n > 0 {
		t.Errorf("Redis had no room for %d connections", n)
	}
}

func awaitSuccesses(t *testing.T, all *notifier.All, workflows int) {
	t.Helper()
	for workflows > 0 {
		ev, isOpen := <-all.Events()
		if !isOpen || ev.Kind == notifier.KindGap {
			t.Fatalf("got %+v, %v; want %d more successes", ev, all.Err(), workflows)
		}
		if ev.EndsWorkflow() && ev.Status == notifier.StatusSuccess {
			workflows--
		}
	}
}

func TestAUsedUpQuotaFailsNoWorkflow(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), mini.Start(t)
	s := newSetup(t, "redis://"+server.Addr(), withoutNearCache)
	s.serveLockThenHold(t, new(atomic.Int64))
	config := s.saveAnyConfig(ctx, t)

	server.SetError("ERR max requests limit exceeded")
	run := s.start(ctx, t, lockThenHold, config, "a")
	s.untilWaiting(ctx, t, 1)
	s.untilNotReady(ctx, t)
	server.SetError("")
	must(t, run.Get(ctx, nil))
}

// docs/managed-redis.md has these figures.
func TestAnIdleWorkerSendsFewCommands(t *testing.T) {
	t.Parallel()
	const settle, window = 5 * time.Second, 30 * time.Second
	for name, test := range map[string]struct {
		hasLimit bool
		most     float64
	}{"plain": {most: 2.5}, "with a queue limit": {hasLimit: true, most: 25}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, queue := redistest.Start(t), newID()
			var options []option
			if test.hasLimit {
				options = append(options, limitingQueue(stepsOf(queue), 4))
			}
			s := newSetup(t, server.URL(), options...)
			s.queue = queue
			s.beforeRequests(t, func(_ context.Context, request any) error {
				if list, ok := request.(*workflowservice.ListWorkflowExecutionsRequest); ok { // not the workflows of other tests
					list.Query = fmt.Sprintf("TaskQueue = %q", queue)
				}
				return nil
			})
			s.serveLockThenHold(t, new(atomic.Int64))
			admin := server.ControlClient(t)
			<-time.After(settle)
			began := time.Now()
			must(t, admin.ConfigResetStat(t.Context()).Err())
			<-time.After(window)

			perSecond := func(name string) float64 {
				count := statOf(t, admin, "Stats", name)
				return float64(count) / time.Since(began).Seconds() // a busy machine prolongs the window
			}
			requests, commands := perSecond("total_reads_processed"), perSecond("total_commands_processed")
			t.Logf("%.1f requests a second, %.1f commands with those inside scripts", requests, commands)
			if commands > test.most {
				t.Errorf("want at most %v commands a second", test.most)
			}
		})
	}
}
