package activities

import (
	"context"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
)

// Spend charges tokens to the budget of the activity's task queue (worker.Limit.TokensPerMinute). While the budget
// is in debt, no activity of that queue starts on any worker. Running activities continue.
//
// Call it with the tokens that a model call used. Or call it with an estimate beforehand, and with the difference
// afterward, which may be negative. The debt is capped at one hour's budget.
//
// Spend does not wait for Redis: in an outage the worker keeps the sum and sends it later. It fails only if the
// activity does not run under a queue limit, which local activities and the activities of Temporal's sessions
// never do. The worker logs that once. Do not return that error from the activity: it is not retryable, and would
// discard a reply that you have paid for. Errors: [ErrNoLimit], [ErrNoPlugin].
func Spend[N ~int | ~int32 | ~int64](ctx context.Context, tokens N) error {
	scope := limits.FromContext(ctx)
	if scope == nil || !scope.Spend(int(tokens)) {
		return missing(ctx, "spend", fmt.Errorf("%w with a token budget; add its task queue to the plugin's Options.QueueLimits", ErrNoLimit))
	}
	return nil
}

// Backoff stops all workers from starting activities under this activity's limits for d. Call it with the
// Retry-After of a provider's 429, and then return an error, so that Temporal retries the activity. It applies to
// the limit of the task queue and to the limits of interceptors.WithLimit. It never shortens a backoff, and d is
// capped at one hour.
//
// Backoff waits neither for d nor for Redis. It fails only if the activity runs under no limit, which the worker
// logs once. Return only the provider's error from the activity: joining it with the error of Backoff would hide
// its type from Temporal. Errors: [ErrNoLimit], [ErrNoPlugin].
func Backoff(ctx context.Context, d time.Duration) error {
	scope := limits.FromContext(ctx)
	if scope == nil || !scope.Backoff(d) {
		return missing(ctx, "backoff", fmt.Errorf("%w; add its task queue to the plugin's Options.QueueLimits, or schedule it with WithLimit", ErrNoLimit))
	}
	return nil
}
