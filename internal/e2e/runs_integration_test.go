//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// chainOfRuns continues as new a number of times, and then succeeds or fails.
func chainOfRuns(ctx workflow.Context, continues int, fails bool) error {
	err := workflow.ExecuteActivity(workflow.WithStartToCloseTimeout(ctx, 10*time.Second), "step").Get(ctx, nil)
	switch {
	case continues > 0:
		return workflow.NewContinueAsNewError(ctx, chainOfRuns, continues-1, fails)
	case fails:
		return errors.New("as planned")
	}
	return err
}

func registerChainOfRuns(r sdkworker.Registry) {
	r.RegisterWorkflow(chainOfRuns)
	register(r, "step", func(context.Context) error { return nil })
}

// resetToStart resets a run to its first workflow task, and returns the new run.
func (s *setup) resetToStart(ctx context.Context, t *testing.T, run client.WorkflowRun) client.WorkflowRun {
	t.Helper()
	const firstTaskEnd = 4
	reply, err := s.client.ResetWorkflowExecution(ctx, &workflowservice.ResetWorkflowExecutionRequest{
		Namespace: "default", Reason: "again", WorkflowTaskFinishEventId: firstTaskEnd,
		WorkflowExecution: &commonpb.WorkflowExecution{WorkflowId: run.GetID(), RunId: run.GetRunID()},
	})
	must(t, err)
	return s.client.GetWorkflow(ctx, run.GetID(), reply.GetRunId())
}

// expectEndOf subscribes now, and expects as the first end that of a run or its last successor. source may be nil.
func (s *setup) expectEndOf(ctx context.Context, t *testing.T, run client.WorkflowRun, source notifier.StatusSource) notifier.Run {
	t.Helper()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	sub, err := hub.Subscribe(ctx, run.GetID(), notifier.WithStatusSource(source))
	must(t, err)
	defer sub.Close()
	var shown notifier.Workflow
	for ev := range sub.Events() {
		if shown.Apply(ev); shown.Ended() {
			break
		}
	}
	err = run.Get(ctx, nil)
	if !shown.Ended() || shown.RunID != run.GetRunID() || shown.Failed() != (err != nil) {
		t.Fatalf("a subscriber shows run %s as %s; Temporal has ended run %s with %v", shown.RunID, shown.Status, run.GetRunID(), err)
	}
	return shown.Run
}

func TestSubscriberGetsTheEndOfTheRunThatHasJustStarted(t *testing.T) {
	t.Parallel()
	ctx, redisURL := testContext(t), redistest.Shared(t).URL()
	s := newSetup(t, redisURL, func(o *worker.Options) { o.Events.Linger = 200 * time.Millisecond })
	s.startWorker(t, sdkworker.Options{}, registerChainOfRuns)
	sameID := client.StartWorkflowOptions{ID: newID()}
	first := s.startWith(ctx, t, sameID, chainOfRuns, 0, false)
	created := s.expectEndOf(ctx, t, first, nil).Event().RunCreated
	s.expectEndOf(ctx, t, s.startWith(ctx, t, sameID, chainOfRuns, 0, true), nil)

	reset := s.resetToStart(ctx, t, first)
	s.expectEndOf(ctx, t, reset, worker.NewStatusSource(s.client, nil))
	other := newSetup(t, redisURL)
	s.untilEndIsLogged(ctx, t, reset)
	if shown := other.expectEndOf(ctx, t, reset, nil); !shown.Started.Equal(created) {
		t.Errorf("the reset run counts from %v; want %v, where its history starts", shown.Started, created)
	}
}

func (s *setup) untilEndIsLogged(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	testinfra.EventuallyContext(ctx, t, "the end of the run is in Redis", func() bool {
		states, _ := hub.States(ctx, run.GetID())
		return slices.ContainsFunc(states, func(ev notifier.Event) bool { return ev.RunID == run.GetRunID() && ev.EndsWorkflow() })
	})
}

// untilUpdated completes after its first update.
func untilUpdated(ctx workflow.Context) error {
	updated := false
	err := workflow.SetUpdateHandler(ctx, "finish", func(workflow.Context) error {
		updated = true
		return nil
	})
	return errors.Join(err, workflow.Await(ctx, func() bool { return updated }))
}

// The worker has no plugin, so Redis has no events of the runs, as if they had expired.
func TestDuplicateStartPublishesPendingOnlyForAnOpenRun(t *testing.T) {
	t.Parallel()
	ctx, plain, s := testContext(t), newPlainSetup(t), newSetup(t, redistest.Shared(t).URL())
	plain.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(untilUpdated) })
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	wantStatuses := func(what, id string, want int) {
		t.Helper()
		must(t, s.plugin.Flush(ctx))
		if got, err := hub.States(ctx, id); len(got) != want || err != nil {
			t.Errorf("%s: got %+v, %v; want %d statuses", what, got, err, want)
		}
	}
	finish := func(c client.Client, id string) {
		t.Helper()
		start := client.StartWorkflowOptions{ID: id, TaskQueue: plain.queue, WorkflowIDConflictPolicy: enumspb.WORKFLOW_ID_CONFLICT_POLICY_USE_EXISTING}
		must(t, onlyError(c.UpdateWithStartWorkflow(ctx, client.UpdateWithStartWorkflowOptions{
			StartWorkflowOperation: c.NewWithStartWorkflowOperation(start, untilUpdated),
			UpdateOptions:          client.UpdateWorkflowOptions{UpdateID: "once", UpdateName: "finish", WaitForStage: client.WorkflowUpdateStageCompleted},
		})))
		must(t, c.GetWorkflow(ctx, id, "").Get(ctx, nil))
	}

	closed := newID()
	finish(plain.client, closed)
	for _, policy := range []enumspb.WorkflowIdReusePolicy{
		enumspb.WORKFLOW_ID_REUSE_POLICY_REJECT_DUPLICATE, enumspb.WORKFLOW_ID_REUSE_POLICY_ALLOW_DUPLICATE_FAILED_ONLY,
	} {
		s.startWith(ctx, t, client.StartWorkflowOptions{ID: closed, WorkflowIDReusePolicy: policy}, untilUpdated)
		wantStatuses(policy.String(), closed, 0)
	}
	finish(s.client, closed)
	wantStatuses("a repeated update", closed, 0)

	open := client.StartWorkflowOptions{ID: newID(), WorkflowIDReusePolicy: enumspb.WORKFLOW_ID_REUSE_POLICY_REJECT_DUPLICATE}
	plain.startWith(ctx, t, open, untilUpdated)
	s.startWith(ctx, t, open, untilUpdated)
	wantStatuses("a duplicate of an open run", open.ID, 1)

	fresh := newID()
	finish(s.client, fresh)
	wantStatuses("an update that starts a run", fresh, 1)
}
