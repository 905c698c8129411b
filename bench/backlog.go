//go:build unix

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"sync"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

const (
	backlogLimit = 5
	batchSize    = 25 // the number of activities that each workflow schedules
)

// onePartition has the server settings that give each task queue a single partition, so that Temporal dispatches tasks
// in strict order.
var onePartition = map[string]string{"matching.numTaskqueueReadPartitions": "1", "matching.numTaskqueueWritePartitions": "1"}

// backlogRows compare three workers behind a queue limit with one worker that has as many slots and no plugin.
// Both sides work off their backlogs at the same time, so that other load affects both.
func backlogRows() []harness.Row {
	long := &once[backlogResult]{measure: backlogPlan{each: time.Second, round: 8 * time.Second, hasUrgent: true}.measure}
	short := &once[backlogResult]{measure: backlogPlan{each: 100 * time.Millisecond, round: 2 * time.Second}.measure}
	use := func(r backlogResult) harness.Outcome { return harness.Ratio(harness.Part, r.use) }
	return []harness.Row{
		{
			Key: "backlog_use", Target: harness.AtLeast(0.98), Run: long.row(use),
			How: "permits in use behind a backlog of activities of 1 s: queue limit of 5 over three workers; one worker with 5 slots and no plugin",
		},
		{Key: "backlog_short", Target: harness.AtLeast(0.95), Run: short.row(use), How: "the same with activities of 100 ms"},
		{
			Key: "backlog_requests", Target: harness.AtMost(0),
			How: "requests to Temporal for each activity of `backlog_use`, besides its poll and its result",
			Run: long.row(func(r backlogResult) harness.Outcome {
				return harness.OursOnly(harness.Count, []harness.Pair{r.requests})
			}),
		},
		{
			Key: "backlog_urgent", Target: harness.AtMost(1.25),
			How: "mean time of a workflow with one such activity of priority 1, behind the backlog of `backlog_use`",
			Run: long.row(func(r backlogResult) harness.Outcome { return harness.LatencyMean(r.urgent) }),
		},
	}
}

type backlogPlan struct {
	each, round time.Duration // how long an activity takes, and how long a round takes
	hasUrgent   bool
}

type backlogResult struct {
	use      []harness.Pair
	urgent   []harness.Round
	requests harness.Pair
}

func (p backlogPlan) measure(ctx context.Context, env *harness.Env) (result backlogResult, err error) {
	p.round = p.round * time.Duration(env.Size(4, 1)) / 4
	redis, _, err := env.Redis(ctx, 1)
	if err != nil {
		return result, err
	}
	f, err := newFleets(ctx, env, onePartition, batchWorkflow)
	if err != nil {
		return result, err
	}
	defer f.stopWorkers()
	ours, theirs := p.newSide("ours"), p.newSide("theirs")
	for _, side := range []*backlogSide{ours, theirs} {
		if err := p.fill(ctx, f, side.queue); err != nil {
			return result, err
		}
	}
	options := worker.Options{
		Redis:       redisstate.Options{URL: redis.URL()},
		QueueLimits: map[string]worker.Limit{ours.queue: {Concurrency: backlogLimit}},
	}
	if err := f.startLimited(ctx, ours.queue, options, ours.call, ours.countRequests()); err != nil {
		return result, err
	}
	if err := f.startPlain(theirs.queue, backlogLimit, theirs.call, theirs.countRequests()); err != nil {
		return result, err
	}
	if err := sleep(ctx, p.round); err != nil { // the warm-up
		return result, err
	}

	ours.startCounting()
	theirs.startCounting()
	for range env.Rounds() {
		began, oursBefore, theirsBefore := time.Now(), ours.busyTime(), theirs.busyTime()
		urgent, err := p.runRound(ctx, f, ours.queue, theirs.queue)
		if err != nil {
			return result, err
		}
		available := float64(backlogLimit * time.Since(began))
		result.urgent = append(result.urgent, urgent)
		result.use = append(result.use, harness.Pair{
			Ours: float64(ours.busyTime()-oursBefore) / available, Theirs: float64(theirs.busyTime()-theirsBefore) / available,
		})
	}
	result.requests = harness.Pair{Ours: ours.extraRequests(env), Theirs: theirs.extraRequests(env)}
	return result, nil
}

// fill creates the backlog: it schedules more activities than the workers can complete in all rounds, and waits until
// Temporal lists them as pending.
func (p backlogPlan) fill(ctx context.Context, f *fleets, queue string) error {
	lasting := time.Duration(f.env.Rounds()+1)*p.round*3/2 + 5*p.each
	for range 1 + backlogLimit*int(lasting/p.each)/batchSize {
		run, err := f.startWorkflow(ctx, batchWorkflow, batch{Queue: queue, Size: batchSize})
		if err != nil {
			return err
		}
		for scheduled := false; !scheduled; {
			described, err := f.client.DescribeWorkflowExecution(ctx, run.GetID(), "")
			if err != nil {
				return err
			}
			scheduled = len(described.GetPendingActivities()) > 0
		}
	}
	return nil
}

// runRound waits for the duration of one round. If the plan has urgent workflows, it meanwhile runs them on both
// queues, and returns how long each took.
func (p backlogPlan) runRound(ctx context.Context, f *fleets, ourQueue, theirQueue string) (round harness.Round, err error) {
	if !p.hasUrgent {
		return round, sleep(ctx, p.round)
	}
	for began := time.Now(); time.Since(began) < p.round; {
		// Without a random delay, each urgent workflow would arrive just after a permit was handed over.
		if err := sleep(ctx, rand.N(p.each/2)); err != nil {
			return round, err
		}
		var both errgroup.Group
		both.Go(func() error { return timeUrgent(ctx, f, ourQueue, &round.Ours) })
		both.Go(func() error { return timeUrgent(ctx, f, theirQueue, &round.Theirs) })
		if err := both.Wait(); err != nil {
			return round, err
		}
	}
	return round, nil
}

func timeUrgent(ctx context.Context, f *fleets, queue string, samples *[]time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // expires if the workflow has to wait for the whole backlog
	defer cancel()
	began := time.Now()
	run, err := f.startWorkflow(ctx, batchWorkflow, batch{Queue: queue, Size: 1, Priority: 1})
	if err != nil {
		return err
	}
	if err := run.Get(ctx, nil); err != nil {
		return fmt.Errorf("priority 1 on the queue %s: %w", queue, err)
	}
	*samples = append(*samples, time.Since(began))
	return nil
}

// backlogSide implements the activity for one side of the comparison. It records how long the activities run, and
// counts the workers' requests to Temporal.
type backlogSide struct {
	queue string
	each  time.Duration

	mu        sync.Mutex
	started   int
	running   int
	busy      time.Duration // the sum of the times of all activities, up to changedAt
	changedAt time.Time
	requests  map[string]int // the number of requests to Temporal, by gRPC method
}

func (p backlogPlan) newSide(queue string) *backlogSide {
	return &backlogSide{queue: queue, each: p.each, requests: map[string]int{}}
}

func (s *backlogSide) call(ctx context.Context) error {
	s.mu.Lock()
	s.addRunning(1)
	s.started++
	// The first activities are shorter by varying amounts, so that the permits are not all released at the same
	// moment.
	share := min(s.started, backlogLimit)
	s.mu.Unlock()

	err := sleep(ctx, s.each*time.Duration(share)/backlogLimit)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRunning(-1)
	return err
}

// addRunning adds the activities' running time since the last change to s.busy, and then adds n to the number of
// running activities. The caller must hold s.mu.
func (s *backlogSide) addRunning(n int) {
	now := time.Now()
	s.busy += time.Duration(s.running) * now.Sub(s.changedAt)
	s.running += n
	s.changedAt = now
}

func (s *backlogSide) busyTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRunning(0)
	return s.busy
}

// countRequests counts the requests of a worker. A poll counts only if it returns no task.
func (s *backlogSide) countRequests() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, in, out, conn, opts...)
			if task, isPoll := out.(interface{ GetTaskToken() []byte }); !isPoll || len(task.GetTaskToken()) == 0 {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.requests[path.Base(method)]++
			}
			return err
		})
}

func (s *backlogSide) startCounting() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.requests)
}

// extraRequests returns the mean number of requests to Temporal per completed activity. It does not count the poll that
// delivered the activity, the report of its result, or the requests that the SDK sends periodically.
func (s *backlogSide) extraRequests(env *harness.Env) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	env.Logf("%s, requests besides polls with a task: %v", s.queue, s.requests)
	var completed, extra int
	for method, n := range s.requests {
		switch method {
		case "RespondActivityTaskCompleted":
			completed = n
		case "RecordWorkerHeartbeat", "PollNexusTaskQueue":
		default:
			extra += n
		}
	}
	return float64(extra) / float64(max(completed, 1))
}

// batch is the input of batchWorkflow.
type batch struct {
	Queue          string
	Size, Priority int
}

// batchWorkflow schedules all its activities together.
func batchWorkflow(ctx workflow.Context, b batch) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		TaskQueue: b.Queue, StartToCloseTimeout: time.Minute, Priority: temporal.Priority{PriorityKey: b.Priority},
	})
	var calls []workflow.Future
	for range b.Size {
		calls = append(calls, workflow.ExecuteActivity(ctx, callActivity))
	}
	for _, call := range calls {
		if err := call.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}
