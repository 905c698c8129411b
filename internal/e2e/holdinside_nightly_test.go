//go:build integration && nightly

package e2e

import (
	"context"
	"math/rand/v2"
	"regexp"
	"strconv"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
	"github.com/compozy/temporal-redis/locking"
)

// Promise: release-waits-a-minute
func TestReleaseWaitsAMinuteUnlessTheUserAsksForMore(t *testing.T) {
	t.Parallel()
	const patience = 90 * time.Second
	type span struct{ from, to time.Duration }
	minute, longer := span{59 * time.Second, 70 * time.Second}, span{75 * time.Second, 2 * time.Minute}
	fail := script.Step{Op: script.Fail}
	failAfter := func(left ...script.Step) []script.Step {
		return []script.Step{group(script.Leave, left...), {Op: script.Signal}, timerStep(time.Second), fail}
	}
	person := script.Job{IsPending: true}
	silent := script.Job{Blocks: true, IsSilent: true}
	silentAnd := func(change func(*script.Job)) script.Step {
		j := silent
		change(&j)
		return activityStep(j)
	}
	blocked := timerStep(time.Hour)
	beside := func(nested ...script.Step) []script.Step {
		return []script.Step{group(script.Go, group(script.Detach, group(script.Nested, nested...))), timerStep(time.Second), fail}
	}
	tests := map[string]struct {
		steps []script.Step
		waits span // from the return of the function to the release
		last  enums.EventType
	}{
		"canceled while a person is asked": {steps: []script.Step{activityStep(script.Job{CancelsRun: true, IsPending: true})}, waits: minute},
		"nested holds wait only once":      {steps: []script.Step{group(script.Nested, failAfter(activityStep(person))...)}, waits: minute},
		"a person and a child":             {steps: failAfter(activityStep(person), childStep(person)), waits: minute},
		"canceled before a success":        {steps: []script.Step{group(script.RaceCancel, activityStep(person), timerStep(time.Second))}, waits: minute},
		"code without heartbeats": {
			steps: failAfter(activityStep(silent)), waits: span{0, 35 * time.Second}, last: enums.EVENT_TYPE_ACTIVITY_TASK_CANCELED,
		},
		"WaitForCancellation":    {steps: failAfter(silentAnd(func(j *script.Job) { j.Waits = true })), waits: longer},
		"a disconnected context": {steps: failAfter(silentAnd(func(j *script.Job) { j.IsDisconnected = true })), waits: longer},
		"a child that is awaited": {
			steps: failAfter(childStep(script.Job{Blocks: true, IsSilent: true, Waits: true})), waits: longer,
		},
		"a blocked nested hold":   {steps: beside(blocked), waits: minute},
		"blocked below two holds": {steps: []script.Step{group(script.Nested, beside(blocked)...)}, waits: minute},
		"blocked after an activity": {
			steps: beside(timerStep(10*time.Second), activityStep(script.Job{Takes: 20 * time.Second}), blocked), waits: longer,
		},
		"a nested hold after a success":    {steps: beside(blocked)[:2], waits: span{0, 30 * time.Second}},
		"an open activity after a success": {steps: []script.Step{group(script.Leave, activityStep(silent))}, waits: longer},
	}
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveScripts(t, sdkworker.Options{}, &jobMonitor{t: t, onStart: func(c script.Call) {
		// failAfter waits for this, since a release does not have to wait for a job that has never started.
		if err := s.client.SignalWorkflow(ctx, c.Holder, "", script.SignalName, nil); err != nil {
			t.Error(err)
		}
	}})

	runs := make(map[string]client.WorkflowRun) // concurrently, since each takes about a minute
	for name, test := range tests {
		runs[name] = s.start(ctx, t, script.Run, script.Script{Lock: s.queue + name, Steps: test.steps, Patience: patience})
	}
	for name, test := range tests {
		outcome := script.Outcome(runs[name].Get(ctx, nil))
		events := s.history(ctx, t, runs[name]).GetEvents()
		waited := waitOfRelease(events)
		t.Logf("%s: %s, released after %v", name, outcome, waited.Round(100*time.Millisecond))
		if waited < test.waits.from || waited > test.waits.to {
			t.Errorf("%s: the release has waited %v; want %v to %v", name, waited, test.waits.from, test.waits.to)
		}
		if test.last != 0 && len(eventsOfType(events, test.last)) == 0 {
			t.Errorf("%s: the history has no %v", name, test.last)
		}
	}
}

// waitOfRelease returns the time from the last step of a script to its last release.
func waitOfRelease(events []*history.HistoryEvent) time.Duration {
	var returned, released time.Time
	for _, ev := range events {
		activityType := ev.GetActivityTaskScheduledEventAttributes().GetActivityType().GetName()
		isOfScript := ev.GetTimerStartedEventAttributes().GetStartToFireTimeout().AsDuration() == time.Second || activityType == "Work"
		switch {
		case activityType == hold.ReleaseActivity:
			released = ev.GetEventTime().AsTime()
		case isOfScript, ev.GetEventType() == enums.EVENT_TYPE_ACTIVITY_TASK_CANCEL_REQUESTED:
			returned = ev.GetEventTime().AsTime()
		}
	}
	return released.Sub(returned)
}

func TestPausedActivityInsideAHoldIsNotCanceled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveScripts(t, sdkworker.Options{}, &jobMonitor{t: t})
	steps := []script.Step{activityStep(script.Job{Blocks: true, IsSilent: true})}
	run := s.start(ctx, t, script.Run, script.Script{Lock: s.queue, Steps: steps, Patience: 35 * time.Second}) // over a round of queries
	s.untilPending(ctx, t, run, "the job runs", func(a *pendingActivity) bool { return a.GetActivityType().GetName() == "Work" && isStarted(a) })
	_, err := s.client.WorkflowService().PauseActivity(ctx, &workflowservice.PauseActivityRequest{
		Namespace: "default", Execution: executionOf(run), Activity: &workflowservice.PauseActivityRequest_Type{Type: "Work"},
	})
	must(t, err)
	must(t, run.Get(ctx, nil)) // a canceled attempt would fail, and stay paused
}

func TestRandomFunctionsEndAsWithoutAHoldWhileWorkersRestart(t *testing.T) {
	t.Parallel()
	const rounds, functions = 25, 16
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	redisURL := redistest.Shared(t).URL()
	s := newSetup(t, redisURL)
	jobs := &jobMonitor{t: t}
	g := scripts{rand.New(rand.NewPCG(seed.Get(), 1))}
	boot := func() sdkworker.Worker {
		next := newSetup(t, redisURL)
		next.queue = s.queue
		return next.serveScripts(t, sdkworker.Options{StickyScheduleToStartTimeout: time.Second}, jobs)
	}

	workers := []sdkworker.Worker{boot(), boot()}
	for round := range rounds {
		stopped := make(chan struct{})
		time.AfterFunc(15*g.moment(), func() {
			defer close(stopped)
			workers[round%2].Stop()
		})
		s.compareRandomFunctions(ctx, t, jobs, g, functions)
		<-stopped
		workers[round%2] = boot()
	}
}

func TestAcquireFreesTheHoldOfAClosedWorkflow(t *testing.T) {
	t.Parallel()
	for name, permits := range map[string]int{"a lock": 0, "a limit": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			redisURL := redistest.Shared(t).URL()
			s := newSetup(t, redisURL)
			s.serveHolds(t, sdkworker.Options{}, succeed)
			holder := s.startHolder(ctx, t, holding{Name: s.queue, Permits: permits})
			must(t, s.client.TerminateWorkflow(ctx, holder.GetID(), "", ""))
			closed := time.Now()

			withoutWorker := newSetup(t, redisURL)
			locks, err := withoutWorker.plugin.Locks(ctx)
			must(t, err)
			options := []locking.Option{locking.WithWait(90 * time.Second)}
			if permits > 0 {
				options = append(options, locking.WithPlaces(permits))
			}
			lease, err := locks.Acquire(ctx, s.queue, options...)
			must(t, err)
			must(t, lease.Release(ctx))
			if took := time.Since(closed); took < 50*time.Second {
				t.Errorf("got it after %v; want time for the workers to cancel its activities", took)
			}
			if age := withoutWorker.awaitedHoldAge(t); age < 45 {
				t.Errorf("got an age of %v s; want that of the hold", age)
			}
		})
	}
}

func (s *setup) awaitedHoldAge(t *testing.T) float64 {
	t.Helper()
	_, metrics := s.get(t, "/metrics")
	seconds, err := strconv.ParseFloat(regexp.MustCompile(`\nredis_awaited_hold_age_seconds (\S+)`).FindStringSubmatch(metrics)[1], 64)
	must(t, err)
	return seconds
}

func TestWorkerThatStopsHandsItsWaitersBack(t *testing.T) {
	t.Parallel()
	for name, waiter := range map[string]func(context.Context, *testing.T, *setup) client.WorkflowRun{
		"RunLocked": func(ctx context.Context, t *testing.T, s *setup) client.WorkflowRun {
			return s.start(ctx, t, holdSteps, holding{Name: s.queue})
		},
		"WithLock": func(ctx context.Context, t *testing.T, s *setup) client.WorkflowRun {
			return s.start(ctx, t, runJobs, []job{{Name: "waiter", Lock: s.queue}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			redisURL := redistest.Shared(t).URL()
			old, s := newSetup(t, redisURL), newSetup(t, redisURL)
			old.queue = s.queue
			serve := func(s *setup) sdkworker.Worker {
				return s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
					r.RegisterWorkflow(holdSteps)
					r.RegisterWorkflow(runJobs)
					register(r, "act", succeed)
					register(r, "job", new(starts).note)
				})
			}
			stopping := serve(old)
			holder := s.startHolder(ctx, t, holding{Name: s.queue})
			var runs []client.WorkflowRun
			for range 10 {
				runs = append(runs, waiter(ctx, t, s))
			}
			testinfra.EventuallyContext(ctx, t, "the line has stood still for 25 s", func() bool { return old.awaitedHoldAge(t) >= 25 })
			var firstDue time.Time
			for i := range 3 {
				far := waiter(ctx, t, s)
				s.untilAll(ctx, t, far, 1, pastAttempt(1))
				if i == 0 {
					firstDue = s.pending(ctx, t, far, pastAttempt(1))[0].GetScheduledTime().AsTime()
				}
				runs = append(runs, far)
			}

			stopping.Stop()
			old.client.Close()
			serve(s)
			s.resume(ctx, t, holder)
			for _, run := range runs {
				must(t, run.Get(ctx, nil))
			}
			if left := time.Until(firstDue); left < 30*time.Second {
				t.Errorf("the first requeued waiter was due in %v when all had run; want it to have returned long before", left)
			}
		})
	}
}
