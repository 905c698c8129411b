package interceptors

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/waitlist"
	"github.com/compozy/temporal-redis/locking"
)

var (
	errNoKey = errors.New("this worker's Options.LockKeys have no such function; " +
		"give it one, as the worker that scheduled the activity has")
	errNoWorkflow = errors.New("the activity has no workflow to lock; set Options.LockKey, or Policy.Lock to Off")
)

// newLocker returns the locker of the attempt, which does not know yet what it has to take.
func (a *attempt) newLocker() *locker {
	const defaultPriority = 3 // Temporal's
	run := a.info.WorkflowExecution
	l := &locker{
		manager: a.res.Locks,
		lines:   a.worker.lines,
		owner:   locking.Owner{Task: a.task()},
		waiter: waitlist.Waiter{
			Priority:  cmp.Or(a.info.Priority.PriorityKey, a.env.Priority, defaultPriority),
			Scheduled: a.info.ScheduledTime,
			Call:      a.env.Call,
			ID:        cmp.Or(run.RunID, a.info.ActivityRunID) + "/" + a.info.ActivityID,
		},
	}
	if run.ID != "" {
		l.owner.WorkflowID = a.worker.options.WorkflowID(run.ID)
	}
	if host, ok := a.worker.host.(limitHost); ok {
		l.view = host.Limits()
	}
	if a.queue.isLimited() {
		l.lines = a.worker.linesOfLimitedQueue
	}
	return l
}

var errLocalLock = errors.New("a local activity cannot hold a lock: waiting for it would block the workflow task; " +
	"run it as a regular activity, or set Policy.Lock to Off")

// wantedLocks returns the locks of the policy and then those of the call, and the limits by name.
func (a *attempt) wantedLocks() (locks []string, limits []limit, err error) {
	if a.needsLocks() && a.info.IsLocalActivity {
		return nil, nil, a.policyError(errLocalLock)
	}
	if a.policy.Lock == On {
		locks, err = a.locksOfPolicy()
	}
	if ofCall := a.env.Named; ofCall != nil {
		locks = slices.Concat(locks, ofCall.Locks)
		limits = slices.SortedFunc(slices.Values(ofCall.Limits), func(a, b limit) int { return cmp.Compare(a.Name, b.Name) })
	}
	return locks, limits, err
}

// locksOfPolicy returns the names that the policy's key function gives.
func (a *attempt) locksOfPolicy() ([]string, error) {
	function := a.policy.LockKey
	if function == "" {
		name, err := a.worker.options.LockKey(a.info)
		if err != nil {
			return nil, a.policyError(err)
		}
		return []string{name}, nil
	}

	namesOf := a.worker.options.LockKeys[function]
	if namesOf == nil {
		return nil, fmt.Errorf("Policy.LockKey is %q: %w", function, errNoKey)
	}
	names, err := namesOf(a.info)
	if err != nil {
		return nil, a.policyError(err)
	}
	if len(names) == 0 {
		return nil, a.policyError(fmt.Errorf("the key function %q names nothing to lock; name a resource, or set Policy.Lock to Off", function))
	}
	return names, nil
}

// workflowLockKey is the default of Options.LockKey.
func workflowLockKey(info activity.Info) (string, error) {
	if info.WorkflowExecution.ID == "" {
		return "", errNoWorkflow
	}
	key := keys.Escape(info.Namespace) + "/" + info.WorkflowExecution.ID
	if len(key) > keys.MaxIDBytes {
		sum := sha256.Sum256([]byte(key))
		return "sha256/" + hex.EncodeToString(sum[:]), nil
	}
	return key, nil
}
