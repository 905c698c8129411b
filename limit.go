package temporalredis

import (
	"context"
	"time"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
)

// WithLimit lets at most n of the activities that name this limit run concurrently, across all
// workflows and workers. Activities wait as for [WithLock], but get no fencing token. More than n can
// run for a while: code that has lost its permit, as in an outage, runs until it returns.
//
// Use it for names that the workflow computes, such as a tenant's. For a fixed name, such as a
// model provider's, prefer Options.QueueLimits: waiting there costs no requests to Temporal.
func WithLimit(ctx workflow.Context, name string, n int) workflow.Context {
	return interceptors.WithLimit(ctx, name, n)
}

// Spend charges tokens to the budget of the running activity's task queue (see [Limit]). While the
// budget is in debt, no activity of that queue starts on any worker.
//
// Call it with the number of tokens that a model call has used. Or call it before the model call with an estimate, and
// afterwards with the difference, which may be negative. Spend does not wait for Redis.
//
// It fails only if the activity does not run under a queue limit, which local activities and the
// activities of Temporal's sessions never do. The worker logs that once. Do not return that error from
// the activity: it is not retryable, and would discard a reply that you have paid for.
func Spend[N ~int | ~int32 | ~int64](ctx context.Context, tokens N) error {
	return activities.Spend(ctx, tokens)
}

// Backoff stops all workers from starting activities under the running activity's limits for d. Call it
// with the Retry-After of a 429, and then return an error, so that Temporal retries the activity.
// It never shortens an earlier backoff, and d is capped at an hour.
//
// Backoff waits neither for d nor for Redis, and fails only if the activity runs under no limit, which
// the worker logs once. Return only the provider's error from the activity: joining it with the error
// of Backoff would hide its type from Temporal.
func Backoff(ctx context.Context, d time.Duration) error {
	return activities.Backoff(ctx, d)
}
