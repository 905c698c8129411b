package main

import (
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
)

// This file uses the API of 0.4.0.
func init() { laterWorkflows = append(laterWorkflows, Named) }

// Needs are a lock, or one limit.
type Needs struct {
	Lock   string
	Limits map[string]int
}

// Named runs n sections in parallel, each with one attempt.
func Named(ctx workflow.Context, monitor string, needs Needs, n int) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	if needs.Lock != "" {
		ctx = interceptors.WithLock(ctx, needs.Lock)
	}
	for name, permits := range needs.Limits {
		ctx = interceptors.WithLimit(ctx, name, permits)
	}
	var sections []workflow.Future
	for range n {
		sections = append(sections, workflow.ExecuteActivity(ctx, Visit, monitor))
	}
	for _, section := range sections {
		if err := section.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}
