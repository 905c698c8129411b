//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Histories of race. The last four come from one run with an outage.
const (
	withoutPlugin  = "race/without-plugin"
	beforePause    = "race/before-a-pause"
	whileWaiting   = "race/while-activities-wait"
	betweenRetries = "race/between-retries"
	afterPause     = "race/after-a-pause"
)

func init() {
	// The release of commit 8e94dba recorded the last one. It scheduled activities with the
	// configured options unchanged; -record cannot record this history again.
	names := []string{withoutPlugin, beforePause, whileWaiting, betweenRetries, afterPause, "race/last-release"}
	for _, name := range names {
		goldens[name] = race
	}
}

// race is the workflow of the golden histories with a pause. A selector takes the results of
// activities with configs and locks, of which each schedules another, a timer, and signals that
// schedule more; a query and an update run beside them. The workflow returns the order in which
// it saw them, so that a replay with another order fails. After a change, record the histories
// again.
func race(ctx workflow.Context, refs []redisstate.Ref) (string, error) {
	var order []string
	note := func(what string) { order = append(order, what) }
	err := workflow.SetQueryHandler(ctx, "order", func() ([]string, error) { return order, nil })
	if err != nil {
		return "", err
	}
	err = workflow.SetUpdateHandler(ctx, "note", func(_ workflow.Context, what string) (int, error) {
		note(what)
		return len(order), nil
	})
	if err != nil {
		return "", err
	}
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: 30 * time.Second, ScheduleToStartTimeout: time.Minute, ScheduleToCloseTimeout: 2 * time.Minute,
		RetryPolicy: &temporal.RetryPolicy{InitialInterval: 10 * time.Millisecond, MaximumAttempts: 3},
	})
	var failed error
	open := 0
	selector := workflow.NewSelector(ctx)
	run := func(task string, ref int, p interceptors.Policy, then func()) {
		open++
		call := interceptors.WithConfig(ctx, refs[ref])
		call = interceptors.WithTask(call, task)
		if refs[ref] != (redisstate.Ref{}) { // otherwise the worker lacks the plugin, and would refuse a lock
			call = interceptors.WithPolicy(call, p)
		}
		selector.AddFuture(workflow.ExecuteActivity(call, "read"), func(f workflow.Future) {
			open--
			if err := f.Get(ctx, nil); err != nil {
				failed = err
				return
			}
			note(task)
			then()
		})
	}
	for i := range refs {
		run(fmt.Sprint("free", i), i, interceptors.Policy{}, func() {
			run(fmt.Sprint("locked", i), i, interceptors.Critical, func() {})
		})
	}
	open++
	selector.AddFuture(workflow.NewTimer(ctx, 20*time.Millisecond), func(workflow.Future) {
		open--
		note("timer")
	})
	signals := 0
	selector.AddReceive(workflow.GetSignalChannel(ctx, "word"), func(c workflow.ReceiveChannel, _ bool) {
		var word string
		c.Receive(ctx, &word)
		signals++
		note(word)
		run(word+"-free", 0, interceptors.Policy{}, func() {})
		run(word+"-locked", 1, interceptors.Critical, func() {})
	})
	for open > 0 || signals < 3 {
		selector.Select(ctx)
		if failed != nil {
			return "", failed
		}
	}
	return strings.Join(order, " "), nil
}

// raceRun is a run of race.
type raceRun struct {
	*setup
	run client.WorkflowRun
}

func startRace(ctx context.Context, t *testing.T, s *setup, read any, refs []redisstate.Ref) raceRun {
	t.Helper()
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(race)
		register(r, "read", read)
	})
	return raceRun{s, s.start(ctx, t, race, refs)}
}

// send sends an update and a signal to the run, and waits until it has seen them and the
// others.
func (r raceRun) send(ctx context.Context, t *testing.T, word string, others ...string) {
	t.Helper()
	_, err := r.client.UpdateWorkflow(ctx, client.UpdateWorkflowOptions{
		WorkflowID: r.run.GetID(), RunID: r.run.GetRunID(), UpdateName: "note", Args: []any{word + "-noted"},
		WaitForStage: client.WorkflowUpdateStageCompleted,
	})
	must(t, err)
	must(t, r.client.SignalWorkflow(ctx, r.run.GetID(), r.run.GetRunID(), "word", word))
	for _, what := range append(others, word, word+"-noted") {
		testinfra.EventuallyContext(ctx, t, "the run saw "+what, func() bool {
			order := query[[]string](ctx, r.setup, r.run, "order")
			return slices.Contains(order, what)
		})
	}
}

// prepare waits until the activities that the run schedules at its start, and after the first
// signal, have ended.
func (r raceRun) prepare(ctx context.Context, t *testing.T) {
	t.Helper()
	r.send(ctx, t, "one", "timer", "free0", "free1", "free2", "locked0", "locked1", "locked2", "one-free", "one-locked")
}

// finish waits for the end of the run, and returns its history.
func (r raceRun) finish(ctx context.Context, t *testing.T) *history.History {
	t.Helper()
	var order string
	must(t, r.run.Get(ctx, &order))
	// 6 activities and the timer; then for each of 3 signals: the signal, an update and 2
	// activities.
	if seen := strings.Fields(order); len(seen) != 19 {
		t.Errorf("got the order %q; want 19 entries", seen)
	}
	return r.history(ctx, t, r.run)
}

// An outage changes no event of a history, since Temporal's server waits for the same activities.
// Histories read at any time of the outage replay with and without the plugin.
func TestPauseDoesNotChangeHistory(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	histories := make(map[string]*history.History)

	calm := startRace(ctx, t, newPlainSetup(t), readWithout, make([]redisstate.Ref, 3))
	calm.prepare(ctx, t)
	calm.send(ctx, t, "two")
	calm.send(ctx, t, "three")
	histories[withoutPlugin] = calm.finish(ctx, t)

	s := newSetup(t, server.URL(), withoutNearCache, func(o *worker.Options) { o.Pause.HoldFor = 500 * time.Millisecond })
	paused := startRace(ctx, t, s, read, s.save(ctx, t, pipelineConfigs...))
	paused.prepare(ctx, t)
	histories[beforePause] = s.history(ctx, t, paused.run)

	must(t, server.Pause())
	paused.send(ctx, t, "two")
	s.untilPending(ctx, t, paused.run, "activities wait", isStarted)
	histories[whileWaiting] = s.history(ctx, t, paused.run)
	s.untilPending(ctx, t, paused.run, "activities wait for a retry", func(a *pendingActivity) bool {
		return a.GetState() == enums.PENDING_ACTIVITY_STATE_SCHEDULED && a.GetAttempt() > 1
	})
	paused.send(ctx, t, "three")
	histories[betweenRetries] = s.history(ctx, t, paused.run)

	must(t, server.Resume())
	histories[afterPause] = paused.finish(ctx, t)

	got := eventCounts(t, histories[afterPause])
	want := eventCounts(t, histories[withoutPlugin])
	if !maps.Equal(got, want) {
		t.Errorf("got the events %v with a pause; want %v, as without one", got, want)
	}
	for name, h := range histories {
		for _, withPlugin := range []bool{true, false} {
			r := newReplayer(t, withPlugin)
			r.RegisterWorkflow(race)
			if err := r.ReplayWorkflowHistory(quiet, h); err != nil {
				t.Errorf("%s, plugin %t: %v", name, withPlugin, err)
			}
		}
		if *record {
			writeGolden(t, name, h)
		}
	}
}

// eventCounts counts the events by type, without those of workflow tasks: their number depends
// on timing.
func eventCounts(t *testing.T, h *history.History) map[enums.EventType]int {
	t.Helper()
	n := map[enums.EventType]int{}
	for _, ev := range h.GetEvents() {
		n[ev.GetEventType()]++
	}
	for _, kind := range []enums.EventType{enums.EVENT_TYPE_WORKFLOW_TASK_FAILED, enums.EVENT_TYPE_WORKFLOW_TASK_TIMED_OUT} {
		if n[kind] > 0 {
			t.Errorf("got %d events of type %v; want 0", n[kind], kind)
		}
	}
	for _, kind := range []enums.EventType{
		enums.EVENT_TYPE_WORKFLOW_TASK_SCHEDULED, enums.EVENT_TYPE_WORKFLOW_TASK_STARTED, enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED,
	} {
		delete(n, kind)
	}
	return n
}
