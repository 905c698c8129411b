package interceptors

import (
	"cmp"
	"errors"

	"github.com/compozy/temporal-redis/redisstate"
)

// What an attempt needs, by its policy and its call, and whether it can have that now. Nothing here does I/O.

func (a *attempt) needsConfig() bool { return a.env.readsConfig(a.policy) }

func (a *attempt) needsLocks() bool { return a.env.takesLocks(a.policy) }

func (a *attempt) needsRedis() bool {
	return a.needsConfig() || a.needsAllOfRedis() || a.pausesInOutages()
}

// needsAllOfRedis reports whether the attempt needs the masters of the locks too, and not only the Redis of the
// configs. Code with the policy Pause may use both.
func (a *attempt) needsAllOfRedis() bool {
	return a.needsLocks() || a.queue.isLimited() || a.policy.Pause == On
}

// pausesInOutages reports whether an outage delays the activity instead of failing it.
func (a *attempt) pausesInOutages() bool {
	if a.queue.isLimited() {
		return a.policy.Pause != Off
	}
	return a.env.pausesInOutages(a.policy, a.info.ActivityType.Name)
}

// waitsInWorker reports whether the attempt waits here while Redis is away. Otherwise it ends at once.
func (a *attempt) waitsInWorker() bool {
	return a.pausesInOutages() && a.worker.options.Pause.Hold == On && !a.info.IsLocalActivity
}

// asksServer reports whether the attempt asks the Temporal server for more time and more attempts.
func (a *attempt) asksServer() bool {
	return a.isFromServer() && a.info.IsWorkflowActivity() && a.worker.options.Pause.Attempts == On
}

// isFromServer reports whether a Temporal server has dispatched the attempt.
func (a *attempt) isFromServer() bool {
	runID := cmp.Or(a.info.WorkflowExecution.RunID, a.info.ActivityRunID)
	return runID != "" && !a.info.IsLocalActivity && !isOfTestEnvironment(runID)
}

// redisIsAway reports whether the health monitors have found a Redis away that the attempt needs.
func (a *attempt) redisIsAway() bool {
	health := a.res.Health
	if a.needsAllOfRedis() {
		health = a.res.LockHealth
	}
	return health != nil && !health.Available()
}

// memoryIsEnough reports whether the attempt needs only a config that this process has in memory.
func (a *attempt) memoryIsEnough() bool {
	if a.needsAllOfRedis() || a.env.Ref == nil {
		return false
	}
	store, hasMemory := a.res.Store.(interface{ Near(redisstate.Key) bool })
	return hasMemory && store.Near(a.env.Ref.Key())
}

// isOutage reports whether err means that Redis is away, or that this worker has closed it.
func isOutage(err error) bool {
	return errors.Is(err, redisstate.ErrUnavailable) || errors.Is(err, redisstate.ErrDenied) || errors.Is(err, redisstate.ErrClosed)
}
