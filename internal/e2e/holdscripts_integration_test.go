//go:build integration

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// seen waits for the end of a script, and returns its outcome and what its steps have seen.
func (s *setup) seen(ctx context.Context, t *testing.T, run client.WorkflowRun) string {
	t.Helper()
	runID := run.GetRunID()
	outcome := script.Outcome(run.GetWithOptions(ctx, nil, client.WorkflowRunGetOptions{DisableFollowingRuns: true}))
	value, err := s.client.QueryWorkflow(ctx, run.GetID(), runID, script.TraceQuery)
	must(t, err)
	var trace []string
	must(t, value.Get(&trace))
	return fmt.Sprintf("%s after %q", outcome, trace)
}

// comparison is a script that runs with a hold and without.
type comparison struct {
	steps         []script.Step
	held, control client.WorkflowRun
}

func (s *setup) startComparison(ctx context.Context, t *testing.T, lock string, steps []script.Step) comparison {
	t.Helper()
	start := func(lock string) client.WorkflowRun {
		options := client.StartWorkflowOptions{ID: newID(), TaskQueue: s.queue} // not s.start, which logs all histories after a failure
		run, err := s.client.ExecuteWorkflow(ctx, options, script.Run, script.Script{Lock: lock, Steps: steps})
		must(t, err)
		return run
	}
	return comparison{steps: steps, held: start(lock), control: start("")}
}

func (s *setup) wantAgreement(ctx context.Context, t *testing.T, c comparison) {
	t.Helper()
	if got, want := s.seen(ctx, t, c.held), s.seen(ctx, t, c.control); got != want {
		steps, _ := json.Marshal(c.steps)
		t.Errorf("seed %d, %s: %s\ngot  %s\nwant %s", seed.Get(), c.held.GetID(), steps, got, want)
	}
}

// Promise: release-waits
func TestHoldEndsAsItsFunctionWouldWithoutIt(t *testing.T) {
	t.Parallel()
	for name, steps := range holdRows {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			jobs := &jobMonitor{t: t}
			s.serveScripts(t, sdkworker.Options{}, jobs)
			c := s.startComparison(ctx, t, s.queue, steps)
			s.wantAgreement(ctx, t, c)
			jobs.wantNoJobAfterRelease(c.held, s.history(ctx, t, c.held))
			s.untilReleased(ctx, t)
			if *record {
				writeGolden(t, "holds-0.7.0/"+name, s.history(ctx, t, c.held))
			}
		})
	}
}

// scripts generates scripts whose results do not depend on timing: of the steps that compete, only one ever ends by itself.
type scripts struct{ *rand.Rand }

func (g scripts) chance() bool { return g.IntN(2) == 0 }

func (g scripts) moment() time.Duration { return time.Duration(1+g.IntN(100)) * time.Millisecond }

// withJob returns an activity or a child.
func (g scripts) withJob(j script.Job) script.Step {
	if g.IntN(3) == 0 {
		return childStep(j)
	}
	return activityStep(j)
}

func (g scripts) quick() script.Step {
	if g.IntN(4) == 0 {
		return timerStep(g.moment())
	}
	return g.withJob(script.Job{Takes: g.moment()})
}

// blocked returns steps that end only after a cancellation. The release does not wait for children after success.
func (g scripts) blocked(withChildren bool) (steps []script.Step) {
	for range 1 + g.IntN(2) {
		j := script.Job{Blocks: true, Takes: 3 * g.moment(), Waits: g.IntN(4) == 0}
		switch {
		case g.IntN(5) == 0:
			steps = append(steps, timerStep(time.Hour))
		case withChildren:
			steps = append(steps, g.withJob(j))
		default:
			steps = append(steps, activityStep(j))
		}
	}
	return steps
}

func (g scripts) among(one script.Step, others []script.Step) []script.Step {
	return slices.Insert(others, g.IntN(len(others)+1), one)
}

// succeeding returns a step that returns no error.
func (g scripts) succeeding(depth int) script.Step {
	switch g.IntN(6) {
	case 0:
		return group(script.All, g.quick(), g.quick())
	case 1:
		return group(script.RaceCancel, g.among(g.quick(), g.blocked(false))...)
	case 2:
		return group(script.Leave, activityStep(script.Job{Takes: 3 * g.moment(), IsDisconnected: g.chance()}))
	case 3:
		if depth > 0 {
			return group(script.Ignore, group(script.Nested, g.function(depth-1, false)...))
		}
	}
	return g.quick()
}

// failing returns steps that return an error while others are open.
func (g scripts) failing() []script.Step {
	declined := g.withJob(script.Job{Takes: g.moment(), Fails: true})
	switch g.IntN(3) {
	case 0:
		return []script.Step{group(script.All, append([]script.Step{declined}, g.blocked(true)...)...)}
	case 1:
		return []script.Step{group(script.Race, g.among(g.quick(), g.blocked(true))...), {Op: script.Fail}}
	}
	return []script.Step{group(script.Leave, g.blocked(true)...), declined}
}

// canceled returns a step during which the workflow is canceled.
func (g scripts) canceled() []script.Step {
	cancels := script.Job{CancelsRun: true, Blocks: true, Takes: 3 * g.moment(), Succeeds: g.chance(), Fails: g.chance()}
	if g.chance() {
		// With WaitForCancellation it needs a result of its own: the SDK also ends its context after a slow heartbeat.
		cancels.Waits = g.chance() && (cancels.Succeeds || cancels.Fails)
		return []script.Step{activityStep(cancels)}
	}
	// It is the last to start, so that no other start sees the cancellation. The others end at the same moment.
	others := slices.DeleteFunc(g.blocked(true), func(s script.Step) bool { return s.Job.Waits })
	return []script.Step{group([]script.Op{script.All, script.Race}[g.IntN(2)], append(others, activityStep(cancels))...)}
}

// function returns the steps of a hold's function.
func (g scripts) function(depth int, mayBeCanceled bool) (steps []script.Step) {
	for range g.IntN(3) {
		steps = append(steps, g.succeeding(depth))
	}
	var end []script.Step
	switch n := g.IntN(6); {
	case n < 2:
		end = g.failing()
	case n < 4 && mayBeCanceled:
		end = g.canceled()
	case n == 4 && depth > 0:
		end = []script.Step{group(script.Nested, g.function(depth-1, mayBeCanceled)...)}
	}
	if g.IntN(4) == 0 {
		end = []script.Step{{Op: script.Compensate, Job: script.Job{Takes: g.moment()}, Steps: end}}
	}
	return append(steps, end...)
}

// compareRandomFunctions runs n random functions with and without a hold. Four at a time compete for a lock.
func (s *setup) compareRandomFunctions(ctx context.Context, t *testing.T, jobs *jobMonitor, g scripts, n int) {
	t.Helper()
	var all []comparison
	for i := range n {
		all = append(all, s.startComparison(ctx, t, fmt.Sprint(s.queue, "/", i/4), g.function(2, true)))
	}
	for _, c := range all {
		s.wantAgreement(ctx, t, c)
		jobs.wantNoJobAfterRelease(c.held, s.history(ctx, t, c.held))
	}
}

// Promise: hold-is-transparent
func TestRandomWorkflowCodeHasTheSameOutcomeWithAndWithoutAHold(t *testing.T) {
	t.Parallel()
	s := newSetup(t, redistest.Shared(t).URL())
	jobs := &jobMonitor{t: t}
	s.serveScripts(t, sdkworker.Options{}, jobs)
	s.compareRandomFunctions(testContext(t), t, jobs, scripts{rand.New(rand.NewPCG(seed.Get(), 0))}, 12)
}
