//go:build integration

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/taskqueue/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// workerOf040 is the rule of docs/acl.md in release 0.4.0. Do not update it.
const workerOf040 = "user worker on >SECRET resetkeys ~temporal-redis:* resetchannels &workflow:* &temporal-redis:* +@all -@admin -@dangerous +info"

// fleet is a Redis with the documented users, and workers of one task queue. The workers have the ACL of 0.4.0.
type fleet struct {
	t          *testing.T
	redis      *redistest.Server
	temporal   string
	name       string // of the task queue, and of the limit or lock
	queueLimit int    // 0: none
	code       func(context.Context) error

	client client.Client  // of the newest worker
	plugin *worker.Plugin // of the newest worker
}

func newFleet(t *testing.T) *fleet {
	t.Helper()
	address, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	server := redistest.Start(t, redistest.WithACLFile(workerOf040), documentedUser(t, "viewer"), documentedUser(t, "oncall"))
	return &fleet{t: t, redis: server, temporal: address, name: rand.Text()}
}

func (f *fleet) env(user string) map[string]string {
	return map[string]string{"REDIS_URL": f.redis.URLFor(user, "SECRET")}
}

// startWorker starts a worker with a plugin of its own.
func (f *fleet) startWorker() (stop func()) {
	f.t.Helper()
	o := worker.Options{
		Environment: clitest.LookupIn(f.env("worker")), LockRenewEvery: 200 * time.Millisecond,
		Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	}
	if f.queueLimit > 0 {
		o.QueueLimits = map[string]worker.Limit{f.name: {Concurrency: f.queueLimit}}
	}
	plugin, err := worker.NewPlugin(o)
	must(f.t, err)
	c, err := client.Dial(client.Options{
		HostPort: f.temporal, ConnectionOptions: devserver.Connection(), Logger: sdklog.NewStructuredLogger(o.Logger), Plugins: []client.Plugin{plugin},
	})
	must(f.t, err)
	w := sdkworker.New(c, f.name, sdkworker.Options{
		DeadlockDetectionTimeout: time.Minute, WorkerStopTimeout: time.Minute,
		// This is also the timeout of a heartbeat's request, after which the SDK cancels the activity.
		MaxHeartbeatThrottleInterval: heartbeatTimeout / 2,
	})
	w.RegisterWorkflow(runBatch)
	w.RegisterActivityWithOptions(withHeartbeats(f.code), activity.RegisterOptions{Name: "call"})
	must(f.t, w.Start())
	f.client, f.plugin = c, plugin

	stop = sync.OnceFunc(func() {
		w.Stop()
		c.Close()
		_ = plugin.Close(context.Background())
	})
	f.t.Cleanup(stop)
	return stop
}

// batch is a number of concurrent activities, with a lock or a limit of WithLimit.
type batch struct {
	Size    int
	Lock    string
	Limit   string
	Permits int
}

const heartbeatTimeout = 20 * time.Second

func runBatch(ctx workflow.Context, b batch) (err error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: 10 * time.Minute,
		// A stalled server can lose a task as it hands it out. Only a timeout brings that task back.
		HeartbeatTimeout: heartbeatTimeout, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 2},
	})
	if b.Lock != "" {
		ctx = interceptors.WithLock(ctx, b.Lock)
	}
	if b.Limit != "" {
		ctx = interceptors.WithLimit(ctx, b.Limit, b.Permits)
	}
	var calls []workflow.Future
	for range b.Size {
		calls = append(calls, workflow.ExecuteActivity(ctx, "call"))
	}
	for _, call := range calls {
		err = errors.Join(err, call.Get(ctx, nil))
	}
	return err
}

func (f *fleet) start(b batch) (workflowID string) {
	f.t.Helper()
	run, err := f.client.ExecuteWorkflow(f.t.Context(), client.StartWorkflowOptions{TaskQueue: f.name}, runBatch, b)
	must(f.t, err)
	return run.GetID()
}

func withHeartbeats(code func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		result := make(chan error, 1)
		go func() { result <- code(ctx) }()
		for {
			select {
			case err := <-result:
				return err
			case <-time.After(time.Second):
				activity.RecordHeartbeat(ctx)
			}
		}
	}
}

// as runs a command that has to succeed, and returns both its outputs. NAME stands for the fleet's name.
func (f *fleet) as(user, command string) (out, errs string) {
	f.t.Helper()
	code, out, errs := runCLI(f.t, f.env(user), strings.Fields(strings.ReplaceAll(command, "NAME", f.name))...)
	if code != exitOK {
		f.t.Fatalf("%s: got exit code %d, output %q, errors %q", command, code, out, errs)
	}
	return out, errs
}

func (f *fleet) until(what string, holds func() bool) {
	f.t.Helper()
	testinfra.Eventually(f.t, what, func() bool {
		<-time.After(50 * time.Millisecond) // most conditions run a command
		return holds()
	}, func() string {
		out, _ := f.as("viewer", "limits --temporal "+f.temporal)
		return "the limits:\n" + out
	})
}

// untilWorkersUse waits until this many workers report the concurrency.
func (f *fleet) untilWorkersUse(workers, concurrency int) {
	f.t.Helper()
	viewer, err := worker.NewPlugin(worker.Options{
		TemporalNamespace: "default", Environment: clitest.LookupIn(f.env("viewer")), Registerer: prometheus.NewRegistry(),
	})
	must(f.t, err)
	defer func() { _ = viewer.Close(context.Background()) }()
	f.until("the workers know the limit", func() bool {
		all, err := viewer.Limits(f.t.Context())
		must(f.t, err)
		knowing := 0
		for _, limit := range all {
			for _, w := range limit.Workers {
				if w.Uses.Concurrency == concurrency {
					knowing++
				}
			}
		}
		return knowing == workers
	})
}

func (f *fleet) limitLines(flags string) (lines []limitLine) {
	f.t.Helper()
	out, _ := f.as("viewer", "limits --json "+flags)
	must(f.t, json.Unmarshal([]byte(out), &lines))
	return lines
}

// countedTwice returns by how much Temporal's approximate count exceeds the backlog of a workflow. A slow server can
// store a task twice.
func (f *fleet) countedTwice(workflowID string) int {
	f.t.Helper()
	queue, err := f.client.WorkflowService().DescribeTaskQueue(f.t.Context(), &workflowservice.DescribeTaskQueueRequest{
		Namespace: "default", TaskQueue: &taskqueue.TaskQueue{Name: f.name}, TaskQueueType: enumspb.TASK_QUEUE_TYPE_ACTIVITY, ReportStats: true,
	})
	must(f.t, err)
	run, err := f.client.DescribeWorkflowExecution(f.t.Context(), workflowID, "")
	must(f.t, err)
	excess := int(queue.GetStats().GetApproximateBacklogCount())
	for _, pending := range run.GetPendingActivities() {
		if pending.GetState() == enumspb.PENDING_ACTIVITY_STATE_SCHEDULED {
			excess--
		}
	}
	return max(excess, 0)
}

func (f *fleet) wantNothingDenied() {
	f.t.Helper()
	denied, err := f.redis.ControlClient(f.t).Do(f.t.Context(), "acl", "log").Slice()
	if err != nil || len(denied) > 0 {
		f.t.Errorf("got the denied commands %v, %v; want none", denied, err)
	}
}

// gate is activity code that runs until the test lets it finish.
type gate struct {
	started, running, canceled atomic.Int32
	finish                     chan struct{}
}

func (g *gate) run(ctx context.Context) error {
	g.started.Add(1)
	g.running.Add(1)
	defer g.running.Add(-1)
	select {
	case <-g.finish:
		return nil
	case <-activity.GetWorkerStopChannel(ctx):
		return errors.New("the worker stops")
	case <-ctx.Done():
		g.canceled.Add(1)
		return ctx.Err()
	}
}

// wantSteady waits until this many activities have started and still run, and checks that no other starts.
func (f *fleet) wantSteady(g *gate, started, running int32) {
	f.t.Helper()
	f.until("enough activities run", func() bool { return g.started.Load() >= started && g.running.Load() >= running })
	<-time.After(500 * time.Millisecond) // that nothing happens is no event
	if g.started.Load() != started || g.running.Load() != running || g.canceled.Load() > 0 {
		f.t.Fatalf("%d activities have started, %d run and %d were canceled; want %d, %d and none",
			g.started.Load(), g.running.Load(), g.canceled.Load(), started, running)
	}
}

func TestLimits_overrides_and_pauses_apply_to_all_workers_and_survive_them(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"queue", "limit"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			const size = 16
			f, g := newFleet(t), &gate{finish: make(chan struct{})}
			f.code = g.run
			work := batch{Size: size, Limit: f.name, Permits: 2}
			if kind == "queue" {
				f.queueLimit, work = 2, batch{Size: size}
			}
			stops := []func(){f.startWorker(), f.startWorker()}
			workflowID := f.start(work)
			f.wantSteady(g, 2, 2)
			f.untilWorkersUse(2, 2)
			f.until("all others are counted as waiting", func() bool {
				return f.limitLines("--temporal " + f.temporal)[0].Waiting == size-2+f.countedTwice(workflowID)
			})

			if _, warnings := f.as("oncall", "limits set NAME 4 --for 30m"); warnings != "" {
				t.Errorf("got %q; want no warning", warnings)
			}
			f.wantSteady(g, 4, 4)
			if got := f.limitLines("")[0]; got.Kind != kind || got.InUse != 4 || got.Limit != 2 || got.Override.Value != 4 ||
				!strings.Contains(got.Override.By, "@") || got.Override.Until.Sub(got.Override.At) != 30*time.Minute {
				t.Errorf("got %+v with the override %+v; want 4 in use, and 4 instead of 2 for 30m", got, got.Override)
			}

			f.as("oncall", "limits set NAME 1")
			f.untilWorkersUse(2, 1)
			for range 3 {
				g.finish <- struct{}{}
			}
			f.wantSteady(g, 4, 1)
			g.finish <- struct{}{}
			f.wantSteady(g, 5, 1)

			if _, reminder := f.as("oncall", "limits pause NAME"); !strings.Contains(reminder, "Schedule-to-start") {
				t.Errorf("got %q; want a reminder of timeouts", reminder)
			}
			f.as("oncall", "limits set NAME 3") // a worker that knows this also knows the pause
			f.untilWorkersUse(2, 3)
			g.finish <- struct{}{}
			f.wantSteady(g, 5, 0)

			// Together, because the SDK loses a task that one worker requeues just as another cancels its polls.
			var stopping sync.WaitGroup
			for _, stop := range stops {
				stopping.Go(stop)
			}
			stopping.Wait()
			f.startWorker()
			f.untilWorkersUse(1, 3)
			f.wantSteady(g, 5, 0)

			f.as("oncall", "limits resume NAME --clear")
			f.wantSteady(g, 8, 3)
			f.as("oncall", "limits reset NAME")
			f.untilWorkersUse(1, 2)
			g.finish <- struct{}{}
			f.wantSteady(g, 8, 2)
			close(g.finish)
			soon, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must(t, f.client.GetWorkflow(soon, workflowID, "").Get(soon, nil))
			f.wantNothingDenied()
		})
	}
}

func TestLimits_warns_of_unknown_names_and_foreign_permits_and_asks_for_the_kind(t *testing.T) {
	t.Parallel()
	f, g := newFleet(t), &gate{finish: make(chan struct{})}
	f.queueLimit, f.code = 2, g.run
	f.startWorker()
	f.start(batch{Size: 1, Limit: f.name, Permits: 2})
	f.untilWorkersUse(2, 2)
	f.wantSteady(g, 1, 1)

	if code, _, errs := runCLI(t, f.env("oncall"), "limits", "pause", f.name); code != exitFailed || !strings.Contains(errs, "--kind") {
		t.Errorf("got exit code %d, errors %q; want to be asked for the kind", code, errs)
	}
	if _, errs := f.as("oncall", "limits set typo 5"); !strings.Contains(errs, f.name) {
		t.Errorf("got %q; want a warning with the nearest name", errs)
	}
	f.as("oncall", "limits reset typo")
	if out, _ := f.as("viewer", "locks"); strings.Count(out, f.name) != 1 {
		t.Errorf("got\n%swant the limit of WithLimit without that of the queue", out)
	}

	manager, err := f.plugin.Locks(t.Context())
	must(t, err)
	_, err = manager.Acquire(t.Context(), f.name, locking.WithPlaces(2)) // no worker reports this permit
	must(t, err)
	if _, errs := f.as("oncall", "limits set NAME 1 --kind limit"); !strings.Contains(errs, "acquire permits themselves") {
		t.Errorf("got %q; want a warning of the permit", errs)
	}
	f.as("oncall", "limits set NAME --tokens-per-minute 600")
	got := f.limitLines("")
	if len(got) != 2 || got[0].Override.Value != 1 || got[0].IgnoringOverride != 1 || got[1].Override != nil || *got[1].TokensLeft != 100 {
		t.Errorf("got %+v; want an override of the limit, and a budget of the queue", got)
	}

	err = f.plugin.SetLimit(t.Context(), worker.LimitID{Kind: worker.NamedLimit, Name: f.name}, worker.Limit{}, worker.LimitChange{By: "alex"})
	if !errors.Is(err, worker.ErrInvalidOptions) {
		t.Errorf("got %v for an override without a value; want ErrInvalidOptions", err)
	}
}

func TestLocksRelease_cancels_the_holder_and_the_next_has_a_higher_fencing_token(t *testing.T) {
	t.Parallel()
	const size = 12
	f := newFleet(t)
	fences, causes := make(chan uint64, size), make(chan error, size)
	f.code = func(ctx context.Context) error {
		fence, err := activities.Fence(ctx)
		fences <- fence
		select {
		case <-ctx.Done():
			causes <- context.Cause(ctx)
		case <-activity.GetWorkerStopChannel(ctx):
		}
		return err
	}
	f.startWorker()
	workflowID := f.start(batch{Size: size, Lock: f.name})
	masters := lockMasters{env: f.env("viewer")}
	masters.awaitLockLines(t, func(lines []lockLine) bool { return len(lines) == 1 && *lines[0].Waiters == size-1 })
	first := <-fences

	answer := func(text string) (dialog string, err error) {
		var out strings.Builder
		root := rootCommand(cli.Streams{Out: &out, Err: &out}, clitest.LookupIn(f.env("oncall")))
		root.SetArgs([]string{"locks", "release", f.name})
		root.SetIn(strings.NewReader(text))
		err = root.ExecuteContext(t.Context())
		return out.String(), err
	}
	if dialog, err := answer("\n"); fmt.Sprint(err) != "not confirmed; nothing was released" || !strings.Contains(dialog, workflowID) {
		t.Errorf("got %v after\n%s\nwant the holder, and no release", err, dialog)
	}
	if lines := masters.awaitLockLines(t, func([]lockLine) bool { return true }); len(lines) != 1 || lines[0].Fence != first {
		t.Fatalf("got %+v; want the first holder", lines)
	}

	_, err := answer("y\n")
	must(t, err)
	f.until("the next holder runs, and the first is canceled", func() bool { return len(fences) == 1 && len(causes) == 1 })
	next, cause := <-fences, <-causes
	if next <= first || !errors.Is(cause, locking.ErrLost) {
		t.Errorf("got the fencing token %d after %d, and the cause %v; want a higher one, and ErrLost", next, first, cause)
	}
	if !strings.Contains(cause.Error(), "an operator") {
		t.Errorf("got the cause %q; want it to name the operator", cause)
	}
	f.as("oncall", "locks release NAME --yes")
	f.until("the third holder runs", func() bool { return len(fences) == 1 })
	f.wantNothingDenied()
}

func TestViewer_can_watch_everything_and_change_nothing(t *testing.T) {
	t.Parallel()
	f, g := newFleet(t), &gate{finish: make(chan struct{})}
	f.queueLimit, f.code = 2, g.run
	f.startWorker()
	workflowID := f.start(batch{Size: 1, Lock: f.name})
	f.wantSteady(g, 1, 1)
	f.untilWorkersUse(1, 2)

	f.inBackground("viewer", "watch", "--all").skipTo(t, workflowID)
	watched := f.inBackground("viewer", "watch", workflowID, "--json")
	served := f.inBackground("viewer", "serve", "--listen", "127.0.0.1:0")
	_, address, _ := strings.Cut(strings.TrimSpace(served.line(t)), " at ")
	for _, path := range []string{"/readyz", "/"} {
		response, err := http.Get(address + path)
		must(t, err)
		_ = response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("got %s for %s", response.Status, path)
		}
	}
	f.as("viewer", "limits")
	f.as("viewer", "locks")
	f.wantNothingDenied()

	f.as("oncall", "limits set NAME 3")
	for _, args := range [][]string{
		{"limits", "set", f.name, "1"}, {"limits", "pause", f.name}, {"limits", "reset", f.name}, {"locks", "release", f.name, "--yes"},
	} {
		if code, _, errs := runCLI(t, f.env("viewer"), args...); code != exitFailed || !strings.Contains(errs, "NOPERM") {
			t.Errorf("%v: got exit code %d, errors %q; want a denial", args, code, errs)
		}
	}
	if got := f.limitLines(""); !slices.ContainsFunc(got, func(l limitLine) bool { return l.Override != nil && l.Override.Value == 3 && l.Pause == nil }) {
		t.Errorf("got %+v; want the override of on-call", got)
	}
	f.wantSteady(g, 1, 1)
	close(g.finish)
	watched.skipTo(t, `"final":true`)
}

// inBackground runs a command until the end of the test, and returns its output.
func (f *fleet) inBackground(user string, args ...string) *lines {
	out := &lines{all: make(chan string, 1000)}
	var running sync.WaitGroup
	running.Go(func() {
		run(f.t.Context(), args, cli.Streams{Out: out, Err: io.Discard}, clitest.LookupIn(f.env(user)))
	})
	f.t.Cleanup(running.Wait)
	return out
}

func TestDoctor_connects_to_Temporal_with_a_profile(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	cert, key := selfSigned(t)
	env := f.env("worker")
	env["TEMPORAL_ADDRESS"], env["TEMPORAL_TLS_SERVER_CA_CERT_DATA"] = startTLSProxy(t, f.temporal, cert, key, "C4n4ry"), string(cert)
	env["TEMPORAL_CONFIG_FILE"] = clitest.ConfigFile(t, "[profile.cloud]\napi_key = \"C4n4ry\"\n")
	_, found := runDoctor(t, env, "--temporal-profile", "cloud")
	wantFinding(t, found, "temporal server", statusOK, env["TEMPORAL_ADDRESS"])

	env["TEMPORAL_API_KEY"] = "wrong-C4n4ry"
	_, found = runDoctor(t, env, "--temporal", "env")
	wantFinding(t, found, "temporal server", statusFail, "rejected (Bearer [redacted])")
}
