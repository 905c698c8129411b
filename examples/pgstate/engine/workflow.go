package main

import (
	"cmp"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/interceptors"
)

// Step is what the workflow knows of a task. The rest stays out of history.
type Step struct {
	ID       string
	Needs    []string
	Critical bool
	Config   temporalredis.Ref
}

// RunTasks is the workflow. It runs each task once the tasks that it needs have succeeded.
func RunTasks(ctx workflow.Context, steps []Step) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: 2 * time.Minute,
		// Waiting for Redis uses no attempt, but a lost lock or a rejected commit does.
		RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 5},
	})
	results := make(map[string]workflow.Future)
	for _, step := range steps {
		result, settable := workflow.NewFuture(ctx)
		results[step.ID] = result
		workflow.Go(ctx, func(ctx workflow.Context) { settable.SetError(runStep(ctx, step, results)) })
	}
	status := "SUCCESS"
	var failure error
	for _, step := range steps {
		if err := results[step.ID].Get(ctx, nil); err != nil && failure == nil {
			status, failure = "FAILED", err
		}
	}
	ctx, _ = workflow.NewDisconnectedContext(ctx)               // a canceled workflow stores its status too
	ctx = workflow.WithRetryPolicy(ctx, temporal.RetryPolicy{}) // however long PostgreSQL is unavailable
	ctx = interceptors.WithPolicy(ctx, interceptors.Critical)
	return cmp.Or(failure, workflow.ExecuteActivity(ctx, "Finish", status).Get(ctx, nil))
}

func runStep(ctx workflow.Context, step Step, results map[string]workflow.Future) error {
	for _, id := range step.Needs {
		if err := results[id].Get(ctx, nil); err != nil {
			return err
		}
	}
	ctx = temporalredis.WithTask(ctx, step.ID)
	ctx = temporalredis.WithConfig(ctx, step.Config)
	if step.Critical {
		ctx = interceptors.WithPolicy(ctx, interceptors.Critical) // holds the workflow's lock
	}
	return workflow.ExecuteActivity(ctx, "RunTask").Get(ctx, nil)
}
