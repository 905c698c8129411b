package interceptors

import (
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors/internal/workflowrun"
)

// RunLocked runs fn while the workflow holds the lock with this name, for seconds or for weeks:
//
//	err := interceptors.RunLocked(ctx, "customer/"+id, func(ctx workflow.Context) error {
//		... // activities, timers, child workflows
//	})
//
// [WithLock] with the same name refers to the same lock, and workflows and activities wait for it in the same line.
// Waiting adds no events to history. docs/holds.md is the guide.
//
// The lock survives deploys, dead workers and outages of Redis. During an outage, running activities are not canceled,
// and new ones wait. If the workflow closes without a release, a waiter frees the lock within 90 s. The closed
// workflow's activities have been canceled by then, if the machines' clocks agree.
//
// Until the lock is lost, the futures of fn report the same results and cancellations as they would without it. All of
// fn's activities get the same fencing token, except for local activities, which get none. So the token rejects the
// writes of an earlier holder, but not a late write of fn's own activity that has timed out. In nested calls,
// activities get the token of the outermost lock.
//
// # Errors
//
// RunLocked returns the error of fn, or a CanceledError if ctx is canceled during the wait. Even after such a
// cancellation, it returns only after the activity that releases the lock, which needs Redis and a worker.
//
// If the lock was lost, the next activity inside fails with the error type [LeaseLost] and is not retried, and
// RunLocked returns that type, whatever fn has returned. A running activity's context is canceled with the cause
// locking.ErrLost; if its code still succeeds, the result is accepted. Child workflows and local activities are not
// checked.
//
// An invalid name is an error of the type [PolicyInvalid]. So is the name of a lock that ctx holds already, and an
// activity that is scheduled with fn's context after fn has returned. On a worker without the plugin, RunLocked
// panics, which fails the workflow task until the plugin is deployed.
//
// # The release
//
// After nil, the lock is released once the activities that fn started have finished, including those of nested calls in
// other coroutines. The release waits neither for child workflows nor for those nested calls themselves.
//
// After an error, fn's context is canceled, and the lock is released once fn's activities and child workflows have
// finished:
//
//   - The release waits at most a minute for a canceled activity or child, and the worker cancels such an activity
//     even if it sends no heartbeats. The minute starts when fn returns. For a Nexus operation, or an activity that is
//     canceled later, it may start only when the other work has closed.
//   - The release waits without that limit for work that has WaitForCancellation, or runs on a disconnected context.
//   - It does not wait for a canceled local activity, or for a child with the close policy abandon. In such a child,
//     workflow.Cause lacks the cause of the cancellation. To make the release wait for a local activity, run it on a
//     disconnected context.
//   - A canceled child closes without waiting for its own activities, unless it sets WaitForCancellation on them.
//   - If another coroutine is inside a nested RunLocked or RunLimited, the release waits for that call's activities,
//     and then up to a minute for the call to return. Each coroutine that fn has started must end when its context is
//     canceled, or continue on a disconnected context.
//
// A Nexus operation counts as a child workflow. Its cancellation types Abandon and WaitCompleted correspond to the
// close policy abandon and to WaitForCancellation.
//
// Because a failover of Redis can lose the release, the worker sends it a second time. That repair fails if Redis loses
// both, if the worker stops first, or if it releases over about 500 holds a second.
//
// # Compensations
//
// The future of a canceled activity is ready immediately, while its code may still run. So if fn cancels an activity
// and then starts another, the code of the new activity waits until the canceled one has closed, but at most until a
// minute after the cancellation. A refund then does not overtake the charge that it undoes. The new activity's status
// stays PENDING, and the wait uses none of its attempts or time.
//
//   - The wait delays every next activity, such as the one after a race between two. Heartbeats with a short timeout
//     shorten it. Schedule an activity that has to start immediately with a context from outside fn.
//   - Local activities and child workflows neither wait nor are waited for.
//   - If the worker cannot extend the new activity's timeouts (see [Pause]), the wait uses attempts, and the last
//     attempt may start early, because an early refund is better than none. To keep the order on such a worker, allow
//     unlimited attempts, or set a start-to-close timeout of at least three minutes.
//
// # Continue-as-new
//
// If fn returns a continue-as-new, RunLocked returns it in the same workflow task, so that no signal is lost. The
// worker releases the lock once the run has closed. If the workflow does not return that error immediately, the lock
// is released about a second later.
//
//   - Activities that fn has neither awaited nor canceled delay the return, so wait for them before you drain the
//     signals.
//   - A run that uses signals or updates does not wait for canceled activities, unless they have WaitForCancellation.
//     If one is still open when the run closes, or the worker is killed then, the next holder starts up to 90 s later.
//   - If Redis does not respond within 2 s, the run continues as new without a last check of the lock. The worker logs
//     an error if the lock turns out to be lost.
//
// # The plugin's activities
//
// Each call schedules the activities temporal-redis.AcquireHold and temporal-redis.ReleaseHold, and a cancellation
// adds temporal-redis.AwaitCanceled. They run on the workflow's task queue, which needs an activity worker and must
// have no queue limit. They ignore the activity options of ctx, and have unlimited attempts. AcquireHold has the
// workflow's priority, and normally acquires nothing while an operator has paused the workflow.
//
// A call adds 12 events to history, so use workflow.GetVersion to add one to running workflows. The first call of a
// run adds 14, and an entry in the search attribute TemporalChangeVersion.
//
// Call workflow.WithDataConverter only inside fn, because the result of AcquireHold is encoded with the worker's
// converter. With a slow payload codec, raise the worker's DeadlockDetectionTimeout: a codec that takes 0.6 s can fail
// each workflow task with "Potential deadlock detected", and a timeout of 5 s prevents that.
//
//promise:hold-excludes-lock
//promise:hold-adds-no-events
//promise:hold-is-transparent
//promise:hold-has-one-token
//promise:release-waits-a-minute
//promise:hold-checked-at-start
func RunLocked(ctx workflow.Context, name string, fn func(workflow.Context) error) error {
	return workflowrun.RunLocked(ctx, name, fn)
}

// RunLimited runs fn while the workflow holds one of the n permits of a limit, which it shares with [WithLimit]. It
// works like [RunLocked], with these differences:
//
//   - If the permit is lost, fn continues without it, so more than n may run.
//   - A workflow that was reset to a step inside fn has no permit. Its next activity or nested hold waits for one, but
//     its timers and child workflows do not.
//   - A new activity waits for canceled activities only if fn's whole context has been canceled.
//   - It gives no fencing token.
func RunLimited(ctx workflow.Context, name string, n int, fn func(workflow.Context) error) error {
	return workflowrun.RunLimited(ctx, name, n, fn)
}
