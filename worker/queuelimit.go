package worker

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
)

// Limit limits the activities of a task queue across all workers. See [Options.QueueLimits].
//
// # What is limited
//
// The limit does not apply to local activities, or to Temporal's worker sessions, which the SDK runs on separate task
// queues. An activity that completes asynchronously releases its permit when its function returns. The plugin turns
// off eager execution on a limited queue, because an eager activity would overtake the backlog.
//
// An activity that holds only the permit of a queue limit is not canceled when its workflow closes. If it hangs, it
// loses the permit a minute after its start-to-close or heartbeat timeout.
//
// With Worker Versioning, a new build polls even while the limit is full or paused, or Redis is unavailable, because
// Temporal has to see its polls before it can become the current version.
//
// # Partitions
//
// Temporal splits a task queue into 4 partitions by default, so the order of the backlog is only approximate. If the
// queue has had no poll for over five minutes, as in a long pause or outage, some of its tasks can start minutes late.
// Temporal also splits TaskQueueActivitiesPerSecond over the partitions, so a queue cannot reach that rate if its
// Concurrency is lower than the number of partitions.
//
// # Token budgets
//
// A budget is a single number, so pass to Spend the tokens that your provider counts; the comment of
// temporalredis.Transport lists them. In any period, workers can use up to the sum of these amounts, which you should
// keep below the provider's limit:
//
//   - the tokens that refill during that period;
//   - the unused tokens that have accumulated, which are at most a sixth of TokensPerMinute;
//   - Concurrency times the most tokens that one activity spends in all its calls.
//
// When a backoff ends, activities start on all free permits at the same time. If the budget is higher than the
// provider allows, many of them get a 429, so allow plenty of attempts.
//
// # Workflows in other languages
//
// A workflow in another language can call activities on a Go worker with the plugin. They can use queue limits and
// the Transport, and get locks from [Options.Policies]. Such a workflow cannot read large payloads from Redis, and
// subscribers learn of its end from their status source. Of the other SDKs, only TypeScript 1.28 is tested.
type Limit struct {
	// Concurrency is how many activities may run at the same time, from 1 to 10,000.
	Concurrency int
	// TokensPerMinute is the budget that activities.Spend charges. It refills continuously, with a burst of 10 s of
	// tokens. Tokens that are spent during an outage are charged together when it ends, so after 10 minutes at 90 %
	// of the budget, the queue stops for almost 9 more. No activity starts while the budget is overdrawn. Defaults to
	// no budget.
	TokensPerMinute int
}

func validateQueueLimits(all map[string]Limit) error {
	var errs []error
	for _, queue := range slices.Sorted(maps.Keys(all)) {
		limit := all[queue]
		if queue == "" || len(queue) > keys.MaxIDBytes {
			errs = append(errs, fmt.Errorf("worker: QueueLimits has a name of %d bytes; use the name of a task queue", len(queue)))
			continue
		}
		if limit.Concurrency < 1 || limit.Concurrency > limits.MaxConcurrency {
			errs = append(errs, fmt.Errorf("worker: QueueLimits[%q].Concurrency is %d; use 1 to %d", queue, limit.Concurrency, limits.MaxConcurrency))
		}
		if limit.TokensPerMinute < 0 {
			errs = append(errs, fmt.Errorf("worker: QueueLimits[%q].TokensPerMinute is %d; use a positive number, or 0 for no budget",
				queue, limit.TokensPerMinute))
		}
	}
	return errors.Join(errs...)
}

// limitQueue makes a worker take a permit before it polls for an activity, and returns the worker's pool of permits. It
// returns nil if the worker's task queue has no limit, or the worker does not poll for activities.
func limitQueue(worker *sdkworker.Options, queue string, all map[string]Limit) (*queuelimit.Pool, error) {
	limit, isLimited := all[queue]
	if !isLimited || worker.LocalActivityWorkerOnly {
		return nil, nil
	}
	if err := activitytask.EnsureTuner(worker); err != nil {
		return nil, err
	}
	pool := queuelimit.New(queue, limits.Values(limit), worker.Tuner.GetActivityTaskSlotSupplier())
	if worker.DeploymentOptions.UseVersioning {
		pool.UseVersioning(worker.DeploymentOptions.Version.BuildID)
	}
	worker.Tuner = limitedTuner{WorkerTuner: worker.Tuner, pool: pool}
	return pool, nil
}

// limitedTuner is the tuner of a worker whose task queue has a limit.
type limitedTuner struct {
	sdkworker.WorkerTuner
	pool *queuelimit.Pool
}

func (t limitedTuner) GetActivityTaskSlotSupplier() sdkworker.SlotSupplier { return t.pool }
