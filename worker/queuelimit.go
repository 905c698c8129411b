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
type Limit struct {
	// Concurrency is how many activities may run at the same time, from 1 to 10,000.
	Concurrency int
	// TokensPerMinute is the budget that activities.Spend charges. It refills continuously, with a burst of 10 s of
	// tokens. Tokens that are spent during an outage are charged together when it ends. No activity starts while the
	// budget is overdrawn. Defaults to no budget.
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
