//go:build integration && chaos

package chaos

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// A round with holds has a healthy Redis and Temporal's rate limit. A batch asks for a few locks many times, so the activities
// of the holders are in the task queue behind the waiters. A worker that slows its polls down keeps those locks unused.
const (
	batchHolds, batchLocks = 160, 20
	// maxHoldPause is the longest time in which no activity inside a hold may start. A lost task takes 30 s.
	maxHoldPause = time.Minute
)

var startedInHolds atomic.Int64

func (a *app) checkHoldsKeepMoving(ctx context.Context) {
	neighbor, stop := context.WithCancel(ctx)
	defer stop()
	go a.sendBursts(neighbor)
	batch := a.startWorkflow("holds", Holds)
	for seen := int64(0); seen < batchHolds; seen = startedInHolds.Load() {
		if !within(maxHoldPause, func() bool { return startedInHolds.Load() > seen }) {
			report("holds", a, "no activity inside a hold has started for %v, after %d of %d", maxHoldPause, seen, batchHolds)
			return
		}
	}
	if err := batch.Get(ctx, nil); err != nil {
		report("holds", a, "%v", err)
	}
}

// sendBursts acts as another program that uses up the rate limit every few seconds. On a busy machine, the batch alone
// would not reach the limit.
func (a *app) sendBursts(ctx context.Context) {
	for ; ctx.Err() == nil; backoff.Sleep(ctx, 4*time.Second) {
		each(make([]struct{}, 3*requestsPerSecond), func(struct{}) { _, _ = a.starter.DescribeWorkflowExecution(ctx, "none", "") })
	}
}

// Holds calls RunLocked many times concurrently.
func Holds(ctx workflow.Context) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, 30*time.Second)
	return fork(ctx, new(State), batchHolds, func(ctx workflow.Context, i int, _ *State) error {
		return temporalredis.RunLocked(ctx, fmt.Sprint("customer", i%batchLocks), func(ctx workflow.Context) error {
			return workflow.ExecuteActivity(ctx, CountInHold).Get(ctx, nil)
		})
	})
}

func CountInHold(context.Context) error {
	logger.Info("an activity starts inside a hold", "count", startedInHolds.Add(1))
	return nil
}
