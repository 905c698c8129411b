//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

func TestHolderThatHangsIsCanceledAfterATermination(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]hangingHolder{
		"without a heartbeat timeout": {terminates: true},
		"before a later timeout":      {terminates: true, heartbeatTimeout: 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantLockOfHangingHolder(t, test)
		})
	}
}

// The worker does not see heartbeats that are sent with the task token, for example by a subprocess.
func TestHolderWhoseHeartbeatsComeFromElsewhereIsNotCanceled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	elsewhere := newPlainSetup(t).client
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		for range 20 {
			if err := elsewhere.RecordActivityHeartbeat(ctx, activity.GetInfo(ctx).TaskToken); err != nil {
				return err
			}
			<-time.After(tight / 8)
		}
		return ctx.Err()
	})
	options := attempts(1)
	options.HeartbeatTimeout = tight
	must(t, s.run(ctx, t, callActivities, calls{Options: options, Lock: s.queue}))
}

// outlastARound is code that runs for longer than a worker needs to find out that a workflow has closed.
func outlastARound(ctx context.Context) error {
	select {
	case <-time.After(28 * time.Second):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func TestHolderOfAPausedWorkflowIsNotCanceled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, err := devserver.Start(ctx, map[string]string{"frontend.WorkflowPauseEnabled": "true"})
	must(t, err)
	t.Cleanup(server.Stop)
	s := dialSetup(t, client.Options{HostPort: server.Addr(), Plugins: []client.Plugin{newPlugin(t, redistest.Shared(t).URL())}})
	returned := make(chan error, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		run := activity.GetInfo(ctx).WorkflowExecution
		_, err := s.client.WorkflowService().PauseWorkflowExecution(ctx, &workflowservice.PauseWorkflowExecutionRequest{
			Namespace: "default", WorkflowId: run.ID, RunId: run.RunID, Identity: "on-call", Reason: "incident", RequestId: run.RunID,
		})
		if _, isBefore130 := errors.AsType[*serviceerror.Unimplemented](err); isBefore130 {
			err = nil // the workflow stays open in any case
		}
		returned <- errors.Join(err, outlastARound(ctx))
		return nil
	})
	options := attempts(1)
	options.StartToCloseTimeout = time.Hour
	s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
	must(t, <-returned)
}

func TestQueueLimitLetsAnActivityOutliveItsWorkflow(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]
	s.beforeRequests(t, func(_ context.Context, r any) error {
		if is[*workflowservice.GetWorkflowExecutionHistoryRequest](r) || is[*workflowservice.DescribeWorkflowExecutionRequest](r) {
			t.Errorf("got the request %T %v; want none about the workflow", r, r)
		}
		return nil
	})
	operator := newPlainSetup(t).client
	returned := make(chan error, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		err := operator.TerminateWorkflow(ctx, activity.GetInfo(ctx).WorkflowExecution.ID, "", "abandoned")
		returned <- errors.Join(err, outlastARound(ctx))
		return nil
	})
	options := attempts(1)
	options.StartToCloseTimeout = time.Hour
	s.start(ctx, t, callActivities, calls{Options: options})
	must(t, <-returned)
}

func TestQueueLimitIsNotKeptByCodeThatHangsAfterItsHeartbeatTimeout(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]
	retried := make(chan struct{})
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if activity.GetInfo(ctx).Attempt > 1 {
			close(retried)
		}
		select {
		case <-retried:
		case <-t.Context().Done():
		}
		return nil
	})
	options := attempts(2)
	options.StartToCloseTimeout, options.HeartbeatTimeout = time.Hour, tight
	must(t, s.run(ctx, t, callActivities, calls{Options: options}))
}
