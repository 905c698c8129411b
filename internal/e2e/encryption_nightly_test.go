//go:build integration && nightly

package e2e

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Each activity has a single attempt, so one that is used fails its workflow.
func TestAFleetUnderLoadTurnsEncryptionOnByThePrintedSteps(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // for ten restarts
	defer cancel()
	page, err := os.ReadFile("../../docs/security.md")
	must(t, err)
	steps := regexp.MustCompile("(?m)^\\| \\d[^|]*\\| `([^`]+)`(?:, and `(\\w+)=(\\w+)`)? \\|").FindAllStringSubmatch(string(page), -1)
	if len(steps) != 3 {
		t.Fatalf("got the steps %q; want 3", steps)
	}
	key := "first:" + base64.StdEncoding.EncodeToString([]byte(rand.Text()+"padded"))
	step := func(n int) map[string]string {
		row := steps[n-1]
		return map[string]string{"REDIS_ENCRYPTION_KEYS": strings.ReplaceAll(row[1], "NEW", key), row[2]: row[3]}
	}

	f := &keyFleet{t: t, url: redistest.Start(t).URL(), queue: newID(), stalls: newStallDetector()}
	for i := range f.processes {
		f.replace(ctx, i, nil)
	}
	prompt := redisstate.Entry{ID: "prompt", Value: "long-lived"}
	defer f.startLoad(ctx, f.processes[0].Load().save(ctx, t, prompt)[0])()
	f.awaitWorkflows(ctx)

	f.deploy(ctx, step(1))
	f.deploy(ctx, step(2))
	f.deploy(ctx, step(2))
	if !f.readsPlainText() {
		t.Error("the check passes, although a config in use is not encrypted")
	}
	f.processes[0].Load().save(ctx, t, prompt)
	f.deploy(ctx, step(2))
	if f.readsPlainText() {
		t.Error("the check fails, although all values in use are encrypted")
	}
	f.deploy(ctx, step(3))
	if got := logLines(&f.log, "writes plain text"); len(got) != len(f.processes) {
		t.Errorf("got the warnings %q; want one from each process of step 1", got)
	}
}

// keyFleet has processes that each start workflows and run a worker.
type keyFleet struct {
	t          *testing.T
	url, queue string
	log        telemetrytest.Log
	processes  [2]atomic.Pointer[setup]
	workers    [2]sdkworker.Worker
	finished   [4]atomic.Int32 // workflows, by the goroutine that starts them
	stalls     *stallDetector
	lostTasks  atomic.Int32
}

// maxLostTasks bounds the workflows that fail because their task has reached no worker. A stop or a busy machine can lose a
// task on its way, with or without the plugin. More could hide a fault of the plugin.
const maxLostTasks = 2

// deploy replaces one process after the other.
func (f *keyFleet) deploy(ctx context.Context, variables map[string]string) {
	for i, old := range f.workers {
		f.replace(ctx, i, variables)
		old.Stop()
		f.awaitWorkflows(ctx)
	}
}

func (f *keyFleet) replace(ctx context.Context, i int, variables map[string]string) {
	s := newSetup(f.t, f.url, func(o *worker.Options) {
		o.TemporalNamespace = "default"
		o.Environment = func(name string) (string, bool) { return variables[name], variables[name] != "" }
		o.ExternalPayloads.MinBytes = 1024
		o.Logger = slog.New(slog.NewTextHandler(&f.log, nil))
	})
	s.client = dialSetup(f.t, client.Options{Plugins: []client.Plugin{s.plugin, f.stalls.plugin()}}).client
	s.queue = f.queue
	cache := s.cacheOf(ctx, f.t, "row")
	f.workers[i] = s.startWorker(f.t, sdkworker.Options{StickyScheduleToStartTimeout: time.Second}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(passText)
		register(r, "useEveryKind", func(ctx context.Context, id, text string) (string, error) {
			session, err := activities.Session(ctx)
			if err != nil {
				return "", err
			}
			_, sessionErr := session.All(ctx)
			_, cacheErr := cache.Get(ctx, id)
			return text + ".", errors.Join(sessionErr, cacheErr, session.Set(ctx, newID(), id))
		})
	})
	f.processes[i].Store(s)
}

// passText passes a large text through an activity for each config.
func passText(ctx workflow.Context, configs []redisstate.Ref, text string) (string, error) {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	id := workflow.GetInfo(ctx).WorkflowExecution.ID
	for _, config := range configs {
		if err := workflow.ExecuteActivity(temporalredis.WithConfig(ctx, config), "useEveryKind", id, text).Get(ctx, &text); err != nil {
			return "", err
		}
	}
	return text, nil
}

func (f *keyFleet) startLoad(ctx context.Context, prompt redisstate.Ref) (stop func()) {
	var starters sync.WaitGroup
	var isStopped atomic.Bool
	for i := range f.finished {
		starters.Go(func() {
			for !isStopped.Load() && !f.t.Failed() {
				if err := f.runPassText(ctx, f.processes[i%len(f.processes)].Load(), prompt); err != nil {
					f.t.Error(err)
				}
				f.finished[i].Add(1)
			}
		})
	}
	return func() {
		isStopped.Store(true)
		starters.Wait()
	}
}

func (f *keyFleet) runPassText(ctx context.Context, s *setup, prompt redisstate.Ref) error {
	store, err := s.plugin.Store(ctx)
	if err != nil {
		return err
	}
	id := newID()
	own, err := store.Set(ctx, redisstate.Entry{ID: id, Value: id})
	if err != nil {
		return err
	}
	options := client.StartWorkflowOptions{ID: id, TaskQueue: s.queue, WorkflowRunTimeout: time.Minute}
	run, err := s.client.ExecuteWorkflow(ctx, options, passText, slices.Repeat(append(own, prompt), 2), strings.Repeat(id, 100))
	if err != nil {
		return err
	}
	err = run.Get(ctx, new(string))
	if temporal.IsTimeoutError(err) && f.stalls.hasLostTask(id, s.history(ctx, f.t, run)) && f.lostTasks.Add(1) <= maxLostTasks {
		f.t.Log("a task has reached no worker:", err)
		return nil
	}
	return err
}

// awaitWorkflows waits until each goroutine has finished its current workflow, and a new one.
func (f *keyFleet) awaitWorkflows(ctx context.Context) {
	for i := range f.finished {
		want := f.finished[i].Load() + 2
		testinfra.EventuallyContext(ctx, f.t, "workflows finish", func() bool { return f.finished[i].Load() >= want || f.t.Failed() })
	}
	if f.t.Failed() {
		f.t.FailNow()
	}
}

func (f *keyFleet) readsPlainText() bool {
	const none = `redis_encryption_key_uses_total{key="none",use="plain"} 0`
	return !f.processes[0].Load().hasMetric(f.t, none) || !f.processes[1].Load().hasMetric(f.t, none)
}
