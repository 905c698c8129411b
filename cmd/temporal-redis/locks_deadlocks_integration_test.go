//go:build integration

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/worker"
)

// holdStep is a step of a workflow. One of its first five fields is set.
type holdStep struct {
	Hold     string // RunLocked, or RunLimited with Permits, around Then
	Activity string // needs these locks, separated by commas, or this limit with Permits
	Child    string // runs Then, and has this suffix after its parent's id
	Signal   string // is awaited before Then
	Works    bool   // runs an activity until holdFleet.finishWork
	Permits  int
	Then     []holdStep // run concurrently
}

const lockOfPolicy = "derived"

func runHoldSteps(ctx workflow.Context, steps []holdStep) (err error) {
	running := workflow.NewWaitGroup(ctx)
	for _, step := range steps {
		running.Go(ctx, func(ctx workflow.Context) {
			ofStep := runHoldStep(workflow.WithStartToCloseTimeout(ctx, time.Minute), step)
			err = errors.Join(err, ofStep)
		})
	}
	running.Wait(ctx)
	return err
}

func runHoldStep(ctx workflow.Context, step holdStep) error {
	then := func(ctx workflow.Context) error { return runHoldSteps(ctx, step.Then) }
	switch {
	case step.Signal != "":
		workflow.GetSignalChannel(ctx, step.Signal).Receive(ctx, nil)
		return then(ctx)
	case step.Works:
		return workflow.ExecuteActivity(ctx, "work").Get(ctx, nil)
	case step.Child != "":
		ctx = workflow.WithWorkflowID(ctx, workflow.GetInfo(ctx).WorkflowExecution.ID+step.Child)
		return workflow.ExecuteChildWorkflow(ctx, runHoldSteps, step.Then).Get(ctx, nil)
	case step.Hold != "" && step.Permits > 0:
		return interceptors.RunLimited(ctx, step.Hold, step.Permits, then)
	case step.Hold != "":
		return interceptors.RunLocked(ctx, step.Hold, then)
	case step.Activity == lockOfPolicy:
		return workflow.ExecuteActivity(ctx, "critical").Get(ctx, nil)
	case step.Permits > 0:
		return workflow.ExecuteActivity(interceptors.WithLimit(ctx, step.Activity, step.Permits), "call").Get(ctx, nil)
	}
	for lock := range strings.SplitSeq(step.Activity, ",") {
		ctx = interceptors.WithLock(ctx, lock)
	}
	return workflow.ExecuteActivity(ctx, "call").Get(ctx, nil)
}

// holding holds a lock or permit, and runs steps inside after the signal "go".
func holding(name string, permits int, steps ...holdStep) holdStep {
	return holdStep{Hold: name, Permits: permits, Then: []holdStep{afterGo(steps...)}}
}

func afterGo(steps ...holdStep) holdStep { return holdStep{Signal: "go", Then: steps} }

func inChild(steps ...holdStep) holdStep { return holdStep{Child: "-child", Then: steps} }

var forever = holdStep{Signal: "never"}

// holdFleet runs workflows of holdSteps. Their ids are the name of the fleet and a suffix.
type holdFleet struct {
	*fleet
	runs       map[string]client.WorkflowRun
	working    *atomic.Int32
	finishWork func()
}

// startHolds starts a worker and workflows, and sends them "go" when they have that many holds.
func startHolds(t *testing.T, o worker.Options, holds int, workflows map[string][]holdStep) holdFleet {
	t.Helper()
	work, finishWork := context.WithCancel(t.Context())
	f := holdFleet{fleet: newFleet(t), runs: make(map[string]client.WorkflowRun), working: new(atomic.Int32), finishWork: finishWork}
	o.Environment, o.Registerer, o.Logger = clitest.LookupIn(f.env("worker")), prometheus.NewRegistry(), slog.New(slog.DiscardHandler)
	o.Policies = map[string]interceptors.Policy{"critical": interceptors.Critical}
	o.LockKey = func(activity.Info) (string, error) { return lockOfPolicy, nil }
	plugin, err := worker.NewPlugin(o)
	must(t, err)
	t.Cleanup(func() { _ = plugin.Close(context.Background()) })
	f.client, err = client.Dial(client.Options{
		HostPort: f.temporal, ConnectionOptions: devserver.Connection(), Logger: sdklog.NewStructuredLogger(o.Logger), Plugins: []client.Plugin{plugin},
	})
	must(t, err)
	t.Cleanup(f.client.Close)
	w := sdkworker.New(f.client, f.name, sdkworker.Options{DeadlockDetectionTimeout: time.Minute})
	w.RegisterWorkflow(runHoldSteps)
	for _, name := range []string{"call", "critical"} {
		w.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: name})
	}
	w.RegisterActivityWithOptions(func(context.Context) error {
		f.working.Add(1)
		<-work.Done()
		return nil
	}, activity.RegisterOptions{Name: "work"})
	must(t, w.Start())
	t.Cleanup(w.Stop)

	for id, steps := range workflows {
		f.runs[id], err = f.client.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{ID: f.name + id, TaskQueue: f.name}, runHoldSteps, steps)
		must(t, err)
		t.Cleanup(func() { _ = f.client.TerminateWorkflow(context.Background(), f.name+id, "", "") })
	}
	f.until(func() bool {
		return len(slices.DeleteFunc(f.lines(), func(l lockLine) bool { return l.RunID == "" })) == holds
	})
	for id := range workflows {
		must(t, f.client.SignalWorkflow(t.Context(), f.name+id, "", "go", nil))
	}
	return f
}

func (f holdFleet) until(holds func() bool) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 2*time.Minute)
	defer cancel()
	testinfra.EventuallyContext(ctx, f.t, "the state of the locks", holds)
}

// output returns what a command prints, without the name of the fleet. The command must succeed without a warning.
func (f holdFleet) output(user string, args ...string) string {
	f.t.Helper()
	code, out, errs := runCLI(f.t, f.env(user), args...)
	if code != 0 || errs != "" {
		f.t.Fatalf("%q: got exit code %d, errors %q", args, code, errs)
	}
	return strings.ReplaceAll(out, f.name, "")
}

func (f holdFleet) lines(flags ...string) (lines []lockLine) {
	f.t.Helper()
	must(f.t, json.Unmarshal([]byte(f.output("viewer", append([]string{"locks", "--json"}, flags...)...)), &lines))
	return lines
}

// awaitWaiters waits until all locks and limits have waiters, except for these.
func (f holdFleet) awaitWaiters(except ...string) {
	f.t.Helper()
	f.until(func() bool {
		return !slices.ContainsFunc(f.lines(), func(l lockLine) bool {
			return (l.Waiters == nil || *l.Waiters == 0) && !slices.Contains(except, l.Resource)
		})
	})
}

// deadlocks returns the lines about deadlocks, without their first words.
func (f holdFleet) deadlocks() (lines []string) {
	f.t.Helper()
	for line := range strings.Lines(f.output("viewer", "locks", "--temporal", f.temporal)) {
		if rest, isDeadlock := strings.CutPrefix(line, "probable deadlock: "); isDeadlock {
			lines = append(lines, strings.TrimSpace(rest))
		}
	}
	return lines
}

// awaitDeadlocks waits for that many lines. Status events, and so the lines, may come later than the waiters.
func (f holdFleet) awaitDeadlocks(number int) (lines []string) {
	f.t.Helper()
	f.until(func() bool { lines = f.deadlocks(); return len(lines) >= number })
	return lines
}

func TestLocks_explains_deadlocks_and_ends_them(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]worker.Options{
		"with status events":          {},
		"without events, in requeues": {DefaultPolicy: interceptors.Policy{Status: interceptors.Off}, LockWait: 20 * time.Millisecond, RetryDelay: 10 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startHolds(t, o, 7, map[string][]holdStep{
				"ab":     {holding("a", 0, holdStep{Hold: "b"})},
				"ba":     {holding("b", 0, holdStep{Hold: "a"})},
				"cd":     {holding("c", 0, holdStep{Activity: "d"})},
				"de":     {holding("d", 0, holdStep{Activity: "e", Permits: 1})},
				"ec":     {holding("e", 1, holdStep{Hold: "c"})},
				"order":  {holding("f", 0, inChild(inChild(holdStep{Hold: "f"})))},
				"behind": {holding("g", 0, holdStep{Hold: "f"})},
			})
			f.awaitWaiters("g")
			want := []string{
				"ab holds lock a and waits for lock b; ba holds lock b and waits for lock a. To end it: temporal-redis locks release a",
				"cd holds lock c and waits for lock d; de holds lock d and waits for a permit of e; ec holds permit 1 of e and waits for lock c. " +
					"To end it: temporal-redis locks release e --permit 1",
				"order holds lock f and its child order-child-child waits for lock f. To end it: temporal-redis locks release f",
			}
			got := f.awaitDeadlocks(len(want))
			if !slices.Equal(got, want) {
				t.Fatalf("got %q; want %q", got, want)
			}
			f.until(func() bool {
				var marks []string
				for _, line := range f.lines("--temporal", f.temporal) {
					marks = append(marks, fmt.Sprint(line.Resource, line.Deadlock))
				}
				return strings.Join(marks, " ") == "a1 b1 c2 d2 e2 f3 g0"
			})

			for _, line := range got {
				_, command, _ := strings.Cut(line, "To end it: temporal-redis ")
				f.output("oncall", strings.Fields(command+" --yes")...)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			for id, run := range f.runs {
				hasLostLock := id == "ab" || id == "order"
				if err := run.Get(ctx, nil); (err != nil) != hasLostLock || ctx.Err() != nil {
					t.Errorf("%s: got %v; want it to close, and to fail only if its lock was released", id, err)
				}
			}
		})
	}
}

func TestLocks_reports_no_deadlock_while_a_holder_can_finish(t *testing.T) {
	t.Parallel()
	needsPermit := inChild(holdStep{Hold: "imports", Permits: 2})
	f := startHolds(t, worker.Options{}, 7, map[string][]holdStep{
		"head":    {holding("a", 0, forever)},
		"middle":  {holding("b", 0, holdStep{Hold: "a"})},
		"tail":    {afterGo(holdStep{Hold: "b"})},
		"parent":  {holding("imports", 2, needsPermit)},
		"sleeper": {holding("imports", 2, holdStep{Signal: "child", Then: []holdStep{needsPermit}})},
		// These wait in coroutines beside their holds.
		"cd":      {holding("c", 0, forever), afterGo(holdStep{Hold: "d"})},
		"dc":      {holding("d", 0, forever), afterGo(holdStep{Activity: "c"})},
		"fan-out": {holding("e", 1, forever), afterGo(holdStep{Hold: "e", Permits: 1})},
	})
	f.awaitWaiters()
	if got := f.deadlocks(); len(got) > 0 {
		t.Fatalf("got %q; want no deadlock", got)
	}

	must(t, f.client.SignalWorkflow(t.Context(), f.name+"sleeper", "", "child", nil))
	got := f.awaitDeadlocks(1)
	if len(got) != 1 || !strings.Contains(got[0], "parent-child waits for a permit of imports") || !strings.Contains(got[0], "sleeper holds permit") {
		t.Errorf("got %q; want only the two parents", got)
	}
}

func TestLocks_reports_no_deadlock_while_a_holder_works_inside_its_hold(t *testing.T) {
	t.Parallel()
	for name, status := range map[string]interceptors.Mode{"with status events": interceptors.On, "without events": interceptors.Off} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			work := holdStep{Works: true}
			nested, child := holdStep{Hold: "inner", Then: []holdStep{work}}, holdStep{Child: "-worker", Then: []holdStep{work}}
			f := startHolds(t, worker.Options{DefaultPolicy: interceptors.Policy{Status: status}}, 7, map[string][]holdStep{
				"parent":   {{Hold: "a", Then: []holdStep{work}}, afterGo(inChild(holdStep{Activity: "a"}))},
				"nested":   {{Hold: "b", Permits: 1, Then: []holdStep{nested}}, afterGo(inChild(holdStep{Hold: "b", Permits: 1}))},
				"by-child": {{Hold: "c", Then: []holdStep{child}}, afterGo(inChild(holdStep{Hold: "c"}))},
				"de":       {holding("d", 0, work, holdStep{Hold: "e"})},
				"ed":       {holding("e", 0, holdStep{Hold: "d"})},
				"outside":  {holding("f", 0, inChild(holdStep{Hold: "f"})), work},
			})
			f.until(func() bool { return f.working.Load() >= 5 })
			f.awaitWaiters("inner")
			if got := f.awaitDeadlocks(1); len(got) != 1 || !strings.HasSuffix(got[0], "release f") {
				t.Fatalf("got %q; want only the holder whose activity runs outside its hold", got)
			}

			f.finishWork()
			for _, id := range []string{"parent", "nested", "by-child"} {
				must(t, f.runs[id].Get(t.Context(), nil))
			}
			if got := f.awaitDeadlocks(2); len(got) != 2 || !strings.HasSuffix(got[0], "release d") {
				t.Errorf("got %q after the work; want the deadlock of d and e too", got)
			}
		})
	}
}

func TestLocks_looks_up_workflows_whose_ids_are_not_printable_ASCII(t *testing.T) {
	t.Parallel()
	f := startHolds(t, worker.Options{}, 2, map[string][]holdStep{
		"注文":     {holding("a", 0, inChild(holdStep{Hold: "a"}))},
		"parent": {holding("b", 0, holdStep{Child: "\t100% ", Then: []holdStep{{Hold: "b"}}})},
	})
	if got := f.awaitDeadlocks(2); !strings.HasPrefix(got[0], "注文 holds lock a and its child 注文-child waits") {
		t.Errorf("got %q; want the ids as they are", got)
	}
}

func TestLocks_finds_deadlocks_under_the_override_of_a_limit(t *testing.T) {
	t.Parallel()
	needsPermit := inChild(holdStep{Hold: "imports", Permits: 1, Then: []holdStep{forever}})
	f := startHolds(t, worker.Options{}, 1, map[string][]holdStep{
		"parent": {holding("imports", 1, needsPermit, holdStep{Child: "-twin", Then: needsPermit.Then})},
	})
	f.awaitDeadlocks(1)

	f.output("oncall", "limits", "set", "imports", "2")
	f.until(func() bool { return len(f.lines()) == 2 })
	f.awaitWaiters()
	if got := f.deadlocks(); len(got) > 0 {
		t.Errorf("got %q; want no deadlock while one child has the second permit", got)
	}
}

func TestLocks_finds_a_deadlock_on_the_second_lock_of_an_activity(t *testing.T) {
	t.Parallel()
	f := startHolds(t, worker.Options{}, 3, map[string][]holdStep{
		"sleeper": {holding("a", 0, forever)},
		"one":     {holding("b", 0, holdStep{Activity: "a,c"})},
		"two":     {holding("c", 0, holdStep{Hold: "b"})},
	})
	want := "one holds lock b and waits for lock c; two holds lock c and waits for lock b. To end it: temporal-redis locks release b"
	if got := f.awaitDeadlocks(1); !slices.Equal(got, []string{want}) {
		t.Errorf("got %q; want %q", got, want)
	}
}

func TestLocks_finds_a_deadlock_on_the_lock_of_a_policy(t *testing.T) {
	t.Parallel()
	const name = "x\x1b'"
	f := startHolds(t, worker.Options{}, 2, map[string][]holdStep{
		"one": {holding(lockOfPolicy, 0, holdStep{Hold: name})},
		"two": {holding(name, 0, holdStep{Activity: lockOfPolicy})},
	})
	want := `one holds lock derived and waits for lock "x\x1b'"; two holds lock "x\x1b'" and waits for lock derived. ` +
		`To end it: temporal-redis locks release derived`
	if got := f.awaitDeadlocks(1); !slices.Equal(got, []string{want}) {
		t.Errorf("got %q; want %q", got, want)
	}
}
