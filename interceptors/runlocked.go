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
// [WithLock] with the same name refers to the same lock, and workflows and activities wait for it in the same line. The
// lock survives deploys, dead workers and outages of Redis. If the workflow closes without a release, a waiter frees
// the lock within 90 s.
//
// RunLocked does not change the options or the futures of fn's activities. When fn returns:
//   - After nil, the lock is released once the activities that fn started have finished. The release does not wait for
//     child workflows.
//   - After an error, fn's context is canceled. The lock is released once fn's activities and child workflows have
//     finished, except for children with the close policy abandon.
//   - The release waits at most a minute for a canceled activity or child, and the worker cancels such an activity even
//     if it sends no heartbeats. With WaitForCancellation, the release waits without that limit.
//
// A Nexus operation counts as a child workflow. Its cancellation types Abandon and WaitCompleted correspond to the close
// policy abandon and to WaitForCancellation.
//
// If fn fails while another coroutine is inside a nested RunLocked or RunLimited, the release waits for that call's
// activities, and then up to a minute for the call to return.
//
// If fn cancels an activity and then starts another, the code of the new activity waits until the canceled one has
// finished, but at most until a minute after the cancellation. So a compensation does not overtake the step that it
// undoes.
//
// If fn returns a continue-as-new, RunLocked returns it in the same workflow task, so that no signal is lost. The worker
// releases the lock once the run has closed. Activities that fn has neither awaited nor canceled delay that return, so
// wait for them before you drain the signals.
//
// RunLocked returns the error of fn, or a CanceledError if ctx is canceled during the wait. If the lock was lost, the
// next activity inside fails with the error type [LeaseLost] and is not retried, and RunLocked returns that type. Child
// workflows and local activities are not checked. An invalid name is an error of the type [PolicyInvalid], and so is
// the name of a lock that ctx holds already.
//
// Each call adds two or three activities to history, on the workflow's task queue, which needs an activity worker and
// must have no queue limit. So use workflow.GetVersion to add a call to running workflows. On a worker without the
// plugin it panics, which fails the workflow task until the plugin is deployed.
func RunLocked(ctx workflow.Context, name string, fn func(workflow.Context) error) error {
	return workflowrun.RunLocked(ctx, name, fn)
}

// RunLimited runs fn while the workflow holds one of the n permits of a limit, which it shares with [WithLimit]. It
// works like [RunLocked], with two differences. If the permit is lost, fn continues without it, so more than n may run;
// only a reset of the workflow acquires it again. And a new activity waits for canceled activities only if fn's whole
// context has been canceled.
func RunLimited(ctx workflow.Context, name string, n int, fn func(workflow.Context) error) error {
	return workflowrun.RunLimited(ctx, name, n, fn)
}
