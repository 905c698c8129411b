//go:build integration

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"go.temporal.io/api/history/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/interceptors"
	redisoutage "github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// sample is an activity: its options, and what its code does.
type sample struct {
	calls
	Type    string // of the activity. Each pair has its own, by which the SDK counts.
	Does    string
	Details bool // the code begins with a heartbeat
}

var behaviors = []string{
	"succeeds", "fails", "fails twice", "fails for good", "fails with a named type", "panics", "asks for a delay", "asks for too long a delay",
	"waits for its deadline", "waits for schedule-to-close", "ignores its deadline", "sends no heartbeats", "is canceled",
	"returns too late", "is held up by an interceptor", "changes its details",
}

// randomSample returns an activity whose end does not depend on the speed of the machine: timeouts that
// must end it are short, and all others long.
func randomSample(r *rand.Rand, does string) sample {
	const short, long = tight / 2, time.Minute
	oneOf := func(of ...time.Duration) time.Duration { return of[r.IntN(len(of))] }
	retry := &temporal.RetryPolicy{
		InitialInterval: oneOf(10*time.Millisecond, time.Second/30), MaximumInterval: oneOf(0, time.Second/3, time.Second),
		BackoffCoefficient: 1 + r.Float64(), MaximumAttempts: 1 + r.Int32N(3),
	}
	if r.IntN(2) == 0 {
		retry.NonRetryableErrorTypes = []string{"named"}
	}
	o := workflow.ActivityOptions{
		StartToCloseTimeout: oneOf(long, long+time.Second/3), ScheduleToCloseTimeout: oneOf(0, 2*long), ScheduleToStartTimeout: oneOf(0, long),
		HeartbeatTimeout: oneOf(0, long), RetryPolicy: retry, WaitForCancellation: true,
	}
	s := sample{Does: does, Details: r.IntN(2) == 0}
	if r.IntN(2) == 0 && does != "ignores its deadline" { // a lock is there to keep out the next attempt
		s.Policy = interceptors.Critical
	}
	switch does {
	case "fails twice":
		retry.MaximumAttempts = unlimited
	case "asks for too long a delay":
		o.ScheduleToCloseTimeout = 2 * long
	case "changes its details":
		o.HeartbeatTimeout = long
		retry.MaximumAttempts = 2
	case "waits for its deadline", "ignores its deadline", "returns too late", "is held up by an interceptor":
		o.StartToCloseTimeout = short
		retry.MaximumAttempts = 2
	case "waits for schedule-to-close":
		o.StartToCloseTimeout = 0
		o.ScheduleToCloseTimeout = 2 * short
		retry.MaximumAttempts = unlimited
	case "sends no heartbeats":
		o.HeartbeatTimeout = 2 * short
		retry.MaximumAttempts = 1
	case "is canceled":
		o.HeartbeatTimeout = 2 * short
	}
	if o.StartToCloseTimeout < long {
		// The server would shorten it to start-to-close. Which of the two expires first would then depend on whether a round
		// trip to Redis was slow enough to count as a wait.
		o.HeartbeatTimeout = 0
	}
	s.Options = o
	return s
}

// runSample is a workflow that returns what it can find out about the end of its activity.
func runSample(ctx workflow.Context, s sample) (string, error) {
	ctx, cancel := workflow.WithCancel(workflow.WithActivityOptions(ctx, s.Options))
	if s.Config.ID != "" {
		ctx = interceptors.WithConfig(interceptors.WithPolicy(ctx, s.Policy), s.Config)
	}
	result := workflow.ExecuteActivity(ctx, s.Type, s)
	if s.Does == "is canceled" {
		workflow.GetSignalChannel(ctx, "runs").Receive(ctx, nil)
		cancel()
	}
	return describeError(result.Get(ctx, nil)), nil
}

// describeError lists the parts of an error that a workflow can examine.
func describeError(err error) (text string) {
	for err != nil {
		switch err := err.(type) { //nolint:errorlint // examines each error of the chain
		case *temporal.ActivityError:
			text += err.RetryState().String()
		case *temporal.TimeoutError:
			var details string
			_ = err.LastHeartbeatDetails(&details) // there may be none
			text += fmt.Sprintf(" | timeout %v after %q", err.TimeoutType(), details)
		case *temporal.ApplicationError:
			var a string
			var b int
			_ = err.Details(&a, &b) // there may be none
			text += fmt.Sprintf(" | %q of type %q, %q %d, final: %v", err.Message(), err.Type(), a, b, err.NonRetryable())
		default:
			text += fmt.Sprintf(" | %T %v", err, err)
		}
		err = errors.Unwrap(err)
	}
	return text
}

// observed is what the code of samples saw, by workflow id.
type observed struct {
	interceptor.WorkerInterceptorBase
	ended chan struct{} // closed when all workflows have completed

	mu    sync.Mutex
	lines map[string][]string
}

func (o *observed) note(workflowID, line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines[workflowID] = append(o.lines[workflowID], line)
}

func (o *observed) of(workflowID string) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.lines[workflowID])
}

// InterceptActivity makes observed an interceptor of the program's own.
func (o *observed) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &gate{interceptor.ActivityInboundInterceptorBase{Next: next}, o}
}

// gate holds up some samples until their context is done, as a rate limiter may.
type gate struct {
	interceptor.ActivityInboundInterceptorBase
	seen *observed
}

func (g *gate) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	info := activity.GetInfo(ctx)
	g.seen.note(info.WorkflowExecution.ID, fmt.Sprint("the interceptor has a deadline: ", timeLeft(ctx) <= info.StartToCloseTimeout))
	if in.Args[0].(sample).Does != "is held up by an interceptor" {
		return g.Next.ExecuteActivity(ctx, in)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// sdkCounts is a metrics handler and a log that count what the SDK reports about the ends of attempts.
type sdkCounts struct {
	client.MetricsHandler
	byType       *sync.Map // of *counts
	activityType string    // from the handler's tags
}

func (c *sdkCounts) of(activityType string) *counts {
	found, _ := c.byType.LoadOrStore(activityType, new(counts))
	return found.(*counts)
}

// counted is one metric of sdkCounts.
type counted struct {
	all  *counts
	name string
}

func (c counted) Inc(int64)            { c.all.add(c.name) }
func (c counted) Record(time.Duration) { c.all.add(c.name) }

func (c *sdkCounts) WithTags(tags map[string]string) client.MetricsHandler {
	tagged := *c
	tagged.activityType = cmp.Or(tags["activity_type"], c.activityType)
	return &tagged
}

func (c *sdkCounts) Counter(name string) client.MetricsCounter {
	if name != "temporal_activity_execution_failed" {
		return c.MetricsHandler.Counter(name)
	}
	return counted{c.of(c.activityType), name}
}

const executionLatency = "temporal_activity_execution_latency"

func (c *sdkCounts) Timer(name string) client.MetricsTimer {
	if name != "temporal_activity_succeed_endtoend_latency" && name != executionLatency {
		return c.MetricsHandler.Timer(name)
	}
	return counted{c.of(c.activityType), name}
}

var lateResult = regexp.MustCompile(`Activity complete after timeout.* ActivityType=(\S+)`)

func (c *sdkCounts) Write(line []byte) (int, error) {
	if match := lateResult.FindSubmatch(line); match != nil {
		c.of(string(match[1])).add("late results in the log")
	}
	return len(line), nil
}

// countedSetup connects a client that has these plugins and an sdkCounts.
func countedSetup(t *testing.T, plugins ...client.Plugin) (*setup, *sdkCounts) {
	t.Helper()
	c := &sdkCounts{MetricsHandler: client.MetricsNopHandler, byType: new(sync.Map)}
	return dialSetup(t, client.Options{Plugins: plugins, MetricsHandler: c, Logger: slog.New(slog.NewTextHandler(c, nil))}), c
}

// stallDetector finds the runs whose activity a stalled server has disturbed. It watches the connection, behind all
// plugins, so it does not take a fault of a plugin for a stall.
type stallDetector struct {
	mu        sync.Mutex
	attempts  map[string][]int32   // that have arrived, by workflow id
	workflows map[string]string    // ids, by task token
	deadlines map[string]time.Time // the ends of the start-to-close timeouts, by task token
	wasLate   map[string]bool      // by workflow id: a task, a heartbeat or a result took too long
}

func newStallDetector() *stallDetector {
	return &stallDetector{
		attempts: make(map[string][]int32), workflows: make(map[string]string),
		deadlines: make(map[string]time.Time), wasLate: make(map[string]bool),
	}
}

// plugin returns a plugin for a client. It has to be the last one.
func (d *stallDetector) plugin() client.Plugin {
	return &dialing{option: grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			sent, hadTime := time.Now(), ctx.Err() == nil
			err := invoke(ctx, method, in, out, conn, opts...)
			d.mu.Lock()
			defer d.mu.Unlock()
			switch response := out.(type) {
			case *workflowservice.PollActivityTaskQueueResponse:
				d.noteTasks(response)
			case *workflowservice.RespondWorkflowTaskCompletedResponse:
				d.noteTasks(response.GetActivityTasks()...)
			}
			heartbeat, isHeartbeat := in.(*workflowservice.RecordActivityTaskHeartbeatRequest)
			if isHeartbeat && hadTime && serviceerror.ToStatus(err).Code() == codes.DeadlineExceeded { // the SDK then cancels the attempt
				d.wasLate[d.workflows[string(heartbeat.GetTaskToken())]] = true
			}
			if result, isResult := in.(*workflowservice.RespondActivityTaskCompletedRequest); isResult && err != nil {
				d.noteLostResult(string(result.GetTaskToken()), sent)
			}
			return err
		})}
}

// noteLostResult notes a result that the server has not accepted. That is a stall only if the result was sent in time, and
// the attempt timed out while the request was in flight.
func (d *stallDetector) noteLostResult(token string, sent time.Time) {
	if deadline := d.deadlines[token]; sent.Before(deadline) && time.Now().After(deadline) {
		d.wasLate[d.workflows[token]] = true
	}
}

// noteTasks notes tasks that arrive. A task is late if half of one of its timeouts is over.
func (d *stallDetector) noteTasks(tasks ...*workflowservice.PollActivityTaskQueueResponse) {
	for _, task := range tasks {
		id := task.GetWorkflowExecution().GetWorkflowId()
		d.attempts[id] = append(d.attempts[id], task.GetAttempt())
		d.workflows[string(task.GetTaskToken())] = id
		d.deadlines[string(task.GetTaskToken())] = task.GetStartedTime().AsTime().Add(task.GetStartToCloseTimeout().AsDuration())
		for _, timeout := range []time.Duration{task.GetStartToCloseTimeout().AsDuration(), task.GetHeartbeatTimeout().AsDuration()} {
			if timeout > 0 && time.Since(task.GetStartedTime().AsTime()) > timeout/2 {
				d.wasLate[id] = true
			}
		}
	}
}

// hasStalled reports whether a closed run had a late task, heartbeat or result, or an attempt that never arrived at the worker.
func (d *stallDetector) hasStalled(workflowID string, h *history.History) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	arrived := d.attempts[workflowID]
	last := slices.Max(append([]int32{1}, arrived...))
	for _, ev := range h.GetEvents() {
		last = max(last, ev.GetActivityTaskStartedEventAttributes().GetAttempt())
	}
	return d.wasLate[workflowID] || len(arrived) < int(last)
}

// hasLostTask reports whether Temporal has handed out more activity tasks of a closed run than have arrived.
func (d *stallDetector) hasLostTask(workflowID string, h *history.History) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	handedOut := 0
	for _, ev := range h.GetEvents() {
		handedOut += int(ev.GetActivityTaskStartedEventAttributes().GetAttempt())
	}
	return len(d.attempts[workflowID]) < handedOut
}

// act is the code of all samples.
func (o *observed) act(ctx context.Context, s sample) error {
	info := activity.GetInfo(ctx)
	var details string
	if activity.HasHeartbeatDetails(ctx) {
		_ = activity.GetHeartbeatDetails(ctx, &details)
	}
	var bound int32
	if info.Attempt > 1 { // an eager first attempt has no policy
		bound = info.RetryPolicy.MaximumAttempts
	}
	deadline, _ := ctx.Deadline()
	bounded := time.Until(deadline) <= info.StartToCloseTimeout && time.Until(info.Deadline) <= info.StartToCloseTimeout
	o.note(info.WorkflowExecution.ID, fmt.Sprintf("attempt %d of %d, %v/%v/%v, bounded: %v, after %q",
		info.Attempt, bound, info.StartToCloseTimeout, info.ScheduleToCloseTimeout, info.HeartbeatTimeout, bounded, details))
	if s.Details {
		activity.RecordHeartbeat(ctx, fmt.Sprint("attempt ", info.Attempt))
	}
	return o.behave(ctx, s.Does, info)
}

func (o *observed) behave(ctx context.Context, does string, info activity.Info) error {
	delay := func(d time.Duration) error {
		return temporal.NewApplicationErrorWithOptions("come back", "busy", temporal.ApplicationErrorOptions{NextRetryDelay: d})
	}
	switch does {
	case "fails":
		return errors.New("not ready")
	case "fails twice":
		if info.Attempt <= 2 {
			return errors.New("not ready")
		}
	case "fails for good":
		return temporal.NewNonRetryableApplicationError("never", "bad", errors.New("the cause"), "detail", 7)
	case "fails with a named type":
		return temporal.NewApplicationError("named", "named")
	case "panics":
		panic("broken")
	case "asks for a delay":
		return delay(50 * time.Millisecond)
	case "asks for too long a delay":
		return delay(time.Hour)
	case "waits for its deadline", "waits for schedule-to-close":
		derived, cancel := context.WithCancel(ctx)
		defer cancel()
		<-derived.Done()
		if !errors.Is(derived.Err(), context.DeadlineExceeded) {
			o.note(info.WorkflowExecution.ID, "the context ended with "+derived.Err().Error())
		}
		return derived.Err()
	case "returns too late":
		<-ctx.Done()
	case "changes its details":
		checkpoint := "recorded"
		activity.RecordHeartbeat(ctx, &checkpoint)
		checkpoint = "changed afterwards"
		endCall := redisoutage.Begin(ctx) // a slow call of a store
		<-time.After(400 * time.Millisecond)
		endCall()
		return errors.New("not ready")
	case "ignores its deadline":
		<-o.ended
		<-ctx.Done() // the worker's deadline is later than the server's, by the time that the task took to arrive
	case "sends no heartbeats":
		<-o.ended
	case "is canceled":
		if err := activity.GetClient(ctx).SignalWorkflow(ctx, info.WorkflowExecution.ID, "", "runs", nil); err != nil {
			return err
		}
		for ctx.Err() == nil {
			activity.RecordHeartbeat(ctx)
			<-time.After(50 * time.Millisecond)
		}
		return ctx.Err()
	}
	return nil
}

// minComparedPercent is the share of pairs that have to run without a stall. The nightly run has the machine to itself,
// and requires more.
var minComparedPercent = 50

func wantEnoughCompared(t *testing.T, compared, all int) {
	t.Helper()
	if compared < all*minComparedPercent/100 {
		t.Errorf("%d of %d pairs ran without a stall; want at least %d %%", compared, all, minComparedPercent)
	}
}

// Random activities run on a worker without the plugin and on one with it, with a config and some with a
// lock. A pair is not compared if a stalled server has lost or delayed one of its tasks, heartbeats or results.
//
// Promise: same-as-without-plugin
func TestUndocumented_ActivitiesBehaveAsWithoutThePlugin(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	r := rand.New(rand.NewPCG(seed.Get(), 0))
	seen := &observed{ended: make(chan struct{}), lines: make(map[string][]string)}
	plugin := newPlugin(t, redistest.Shared(t).URL())
	stalls := newStallDetector()
	plain, wantCounts := countedSetup(t, stalls.plugin())
	ours, gotCounts := countedSetup(t, plugin, stalls.plugin())
	ours.plugin = plugin
	config := ours.saveAnyConfig(ctx, t)
	twice := slices.Repeat(behaviors, 2)
	var workers []sdkworker.Worker
	for _, s := range []*setup{plain, ours} {
		o := sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{seen}, WorkerStopTimeout: time.Minute}
		workers = append(workers, s.startWorker(t, o, func(r sdkworker.Registry) {
			r.RegisterWorkflow(runSample)
			for i := range twice {
				register(r, fmt.Sprint("act", i), seen.act)
			}
		}))
	}
	type pair struct {
		sample
		want, got client.WorkflowRun
	}
	var pairs, compared []pair
	for i, does := range twice {
		without := randomSample(r, does)
		without.Type = fmt.Sprint("act", i)
		with := without
		with.Config = config
		pairs = append(pairs, pair{sample: with, want: plain.start(ctx, t, runSample, without), got: ours.start(ctx, t, runSample, with)})
	}
	for _, p := range pairs {
		var want, got string
		if err := errors.Join(p.want.Get(ctx, &want), p.got.Get(ctx, &got)); err != nil {
			t.Fatalf("an activity that %s: %v", p.Does, err)
		}
		if stalls.hasStalled(p.want.GetID(), plain.history(ctx, t, p.want)) || stalls.hasStalled(p.got.GetID(), ours.history(ctx, t, p.got)) {
			t.Logf("the server has stalled for an activity that %s", p.Does)
			continue
		}
		compared = append(compared, p)
		wantSeen, gotSeen := seen.of(p.want.GetID()), seen.of(p.got.GetID())
		if got != want || !slices.Equal(gotSeen, wantSeen) || len(wantSeen) == 0 {
			t.Errorf("an activity that %s, %+v, %+v:\ngot  %s\n     %q\nwant %s\n     %q",
				p.Does, p.sample, p.Options.RetryPolicy, got, gotSeen, want, wantSeen)
		}
	}
	wantEnoughCompared(t, len(compared), len(pairs))

	close(seen.ended)
	for _, w := range workers {
		w.Stop()
	}
	for _, p := range compared {
		got, want := gotCounts.of(p.Type), wantCounts.of(p.Type)
		if got.all() != want.all() || (p.Does == "succeeds" && want.of(executionLatency) == 0) {
			t.Errorf("for an activity that %s, the SDK has counted\n     %s\nwant %s", p.Does, got.all(), want.all())
		}
	}
}
