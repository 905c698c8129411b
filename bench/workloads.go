//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/workload"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

const (
	goodScore        = 1.5
	concurrentTrials = 8
	// maxTrial is the time limit for running one workload. An activity that has not started by then counts as started at
	// that time.
	maxTrial = 75 * time.Second
)

// workloadRows compare the waits in generated workloads with the waits under an ideal scheduler.
func workloadRows() []harness.Row {
	scores := &once[[]float64]{measure: scoreWorkloads}
	return []harness.Row{
		{
			Key: "wait_median", Target: harness.AtMost(1.1),
			How: "median score of 48 generated workloads with locks, limits, holds and priorities: the mean wait of the group of activities " +
				"that does worst, divided by its wait under an ideal central scheduler; that scheduler",
			Run: scores.row(func(sorted []float64) harness.Outcome {
				return harness.OursOnly(harness.Count, []harness.Pair{{Ours: sorted[len(sorted)/2], Theirs: 1}})
			}),
		},
		{
			Key: "wait_within", Target: harness.AtLeast(0.87), How: "workloads of `wait_median` that score under 1.5; all",
			Run: scores.row(func(sorted []float64) harness.Outcome {
				good, _ := slices.BinarySearch(sorted, goodScore)
				return harness.Ratio(harness.Part, []harness.Pair{{Ours: float64(good) / float64(len(sorted)), Theirs: 1}})
			}),
		},
	}
}

// scoreWorkloads returns the scores in ascending order.
func scoreWorkloads(ctx context.Context, env *harness.Env) ([]float64, error) {
	redis, _, err := env.Redis(ctx, 1)
	if err != nil {
		return nil, err
	}
	server, err := devserver.Start(ctx, onePartition)
	if err != nil {
		return nil, err
	}
	env.OnClose(server.Stop)

	random, scores := env.Rand(), make([]float64, env.Size(48, 1))
	trials, ctx := errgroup.WithContext(ctx)
	trials.SetLimit(concurrentTrials)
	for n := range scores {
		t := &trial{Workload: workload.Generate(random), id: fmt.Sprint("workload-", n), starts: map[int]time.Duration{}, allStarted: make(chan struct{})}
		trials.Go(func() error {
			return env.Scope(func(own *harness.Env) (err error) {
				scores[n], err = t.run(ctx, &fleets{env: own, addr: server.Addr()}, redis.URL())
				own.Logf("%s: %.2f; %v", t.id, scores[n], &t.Workload)
				return err
			})
		})
		// Stagger the trials, so that their batches do not arrive together. If ctx is done, the trials return the error.
		_ = sleep(ctx, time.Second)
	}
	err = trials.Wait()
	slices.Sort(scores)
	return scores, err
}

// trial is one run of a workload. Its id is also its Redis namespace, and the task queue of its workflows.
type trial struct {
	workload.Workload
	id string

	mu         sync.Mutex
	began      time.Time
	starts     map[int]time.Duration // how long after began each task started, by the task's index
	allStarted chan struct{}
}

func (t *trial) activityQueue() string { return t.id + "-activities" }

func (t *trial) run(ctx context.Context, f *fleets, redisURL string) (score float64, err error) {
	defer f.stopWorkers()
	if err := t.startFleet(ctx, f, redisURL); err != nil {
		return 0, err
	}
	began := time.Now()
	t.mu.Lock()
	t.began = began
	t.mu.Unlock()

	for _, calls := range t.workflows() {
		if err := sleep(ctx, time.Until(began.Add(calls[0].Arrival))); err != nil {
			return 0, err
		}
		options := client.StartWorkflowOptions{TaskQueue: t.id, Priority: temporal.Priority{PriorityKey: calls[0].Priority}}
		if _, err := f.client.ExecuteWorkflow(ctx, options, trialWorkflow, t.activityQueue(), calls); err != nil {
			return 0, err
		}
	}
	select {
	case <-t.allStarted:
	case <-time.After(time.Until(began.Add(maxTrial))):
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	starts := slices.Repeat([]time.Duration{maxTrial}, len(t.Tasks))
	for index, start := range t.starts {
		starts[index] = start
	}
	return t.Score(starts), nil
}

// startFleet starts the workers, and gives them time to start polling.
func (t *trial) startFleet(ctx context.Context, f *fleets, redisURL string) (err error) {
	const settling = 2 * time.Second
	if f.client, err = f.dial(nil, nil); err != nil {
		return err
	}
	for range t.Workers {
		if err := t.startWorker(ctx, f, redisURL); err != nil {
			return err
		}
	}
	if t.HasSickWorker {
		// To simulate a worker that has lost Redis, start it with a separate Redis, which stops at the end of this scope.
		err = f.env.Scope(func(brief *harness.Env) error {
			lost, _, err := brief.Redis(ctx, 1)
			if err != nil {
				return err
			}
			return errors.Join(t.startWorker(ctx, f, lost.URL()), sleep(ctx, settling))
		})
	}
	return errors.Join(err, sleep(ctx, settling))
}

func (t *trial) startWorker(ctx context.Context, f *fleets, redisURL string) error {
	options := worker.Options{Redis: redisstate.Options{URL: redisURL, Namespace: t.id}}
	if t.QueueLimit > 0 {
		options.QueueLimits = map[string]worker.Limit{t.activityQueue(): {Concurrency: t.QueueLimit}}
	}
	plugin, err := pluginWith(ctx, f.env, options)
	if err != nil {
		return err
	}
	c, err := f.dial([]client.Plugin{plugin}, nil)
	if err != nil {
		return err
	}
	workflows := sdkworker.New(c, t.id, sdkworker.Options{DeadlockDetectionTimeout: time.Minute})
	workflows.RegisterWorkflow(trialWorkflow)
	if err := workflows.Start(); err != nil {
		return err
	}
	f.workers = append(f.workers, workflows)
	return f.startWorker(c, t.activityQueue(), sdkworker.Options{}, t.call)
}

func (t *trial) call(ctx context.Context, index int) error {
	t.mu.Lock()
	if _, isRetry := t.starts[index]; !isRetry {
		t.starts[index] = time.Since(t.began)
		if len(t.starts) == len(t.Tasks) {
			close(t.allStarted)
		}
	}
	t.mu.Unlock()
	return sleep(ctx, t.Tasks[index].Duration)
}

// trialCall is a task with its index.
type trialCall struct {
	workload.Task
	Index int
}

// workflows groups the tasks into workflows, in order of arrival. The tasks of a batch share one workflow, except that
// each task with a hold gets its own.
func (t *trial) workflows() (all [][]trialCall) {
	for index, task := range t.Tasks {
		continuesBatch := index > 0 && !task.IsHold && t.Tasks[index-1].Group == task.Group && t.Tasks[index-1].Arrival == task.Arrival
		if !continuesBatch {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], trialCall{Task: task, Index: index})
	}
	return all
}

func trialWorkflow(ctx workflow.Context, queue string, calls []trialCall) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: queue, StartToCloseTimeout: 5 * time.Minute})
	name := calls[0].Needs
	runAll := func(ctx workflow.Context) (err error) {
		var results []workflow.Future
		for _, call := range calls {
			results = append(results, workflow.ExecuteActivity(ctx, callActivity, call.Index))
		}
		for _, result := range results {
			err = errors.Join(err, result.Get(ctx, nil))
		}
		return err
	}
	switch {
	case name.Permits == 0:
		return runAll(ctx)
	case calls[0].IsHold && name.Permits == 1:
		return interceptors.RunLocked(ctx, name.Name, runAll)
	case calls[0].IsHold:
		return interceptors.RunLimited(ctx, name.Name, name.Permits, runAll)
	case name.Permits == 1:
		return runAll(interceptors.WithLock(ctx, name.Name))
	}
	return runAll(interceptors.WithLimit(ctx, name.Name, name.Permits))
}
