// Package interceptors contains the steps that surround every workflow and activity of a worker with the plugin.
// Package worker installs them. Workflow code declares what an activity needs:
//
//	step := interceptors.WithConfig(ctx, ref)             // only the ref enters history
//	step = interceptors.WithLock(step, "customer/acme")   // one at a time with this name
//	step = interceptors.WithLimit(step, "anthropic", 20)  // at most 20 at a time with this name
//	step = interceptors.WithTask(step, "charge-card")     // the name in status events
//	err := workflow.ExecuteActivity(step, "Charge").Get(ctx, nil)
//
// A [Policy] for each activity type selects the steps, and [WithPolicy] overrides it for a call. A worker's key prefix
// belongs to one Temporal namespace. An activity of another namespace is requeued if it needs Redis.
//
// Most programs need only the With functions, [RunLocked] and [RunLimited], which the root package has too. Activities that
// wait for a lock, a permit or Redis use no slot and none of their start-to-close timeout.
//
// # Promises
//
// docs/outages.md lists the exceptions.
//
//   - While Redis is available, an activity behaves as on a worker without the plugin. One exception: the holder
//     of a lock or permit is canceled once Temporal has given up on it.
//   - An outage fails no workflow and uses no attempt, unless the workflow's own timeouts expire first. After an
//     outage that outlasts schedule-to-close, the code still runs, but the server does not retry it if it fails.
//   - No activity runs more often than its retry policy allows, in any mix of workers.
//   - The code of an activity that was canceled or terminated during a wait of a second or more does not start.
//   - Workflow code does no I/O and adds no command, marker or event to history, only a header. A history recorded
//     without the plugin replays with it, and vice versa; docs/deploying.md describes one exception, for Selector
//     callbacks. Only explicit calls schedule activities: RunLocked, RunLimited, and KeepConfigs, PinConfigs and
//     DeleteConfigs of package activities.
//   - Publishing never blocks or fails a workflow or an activity.
//   - The final status of a workflow is what Temporal's history records. If the worker's client lacks the plugin,
//     it is what the code returned.
//
// # Your own interceptors
//
// docs/interceptors.md has the main rules. These effects are rarer:
//
//   - If an activity's policy has status events off and your interceptor turns them on, the activity's final event is
//     delayed until the workflow schedules its next activity, or ends.
//   - If your interceptor passes an invalid name for a lock or limit, the activity is still scheduled, and then fails
//     with [PolicyInvalid].
//   - If it wraps or replaces the error of a requeue, the activity is still requeued. But the SDK then logs a failure,
//     and a test environment may count a failed attempt. With a non-retryable error, the activity stops waiting and
//     fails.
//   - If the lock of [RunLocked] was lost, the plugin marks your interceptor's error as non-retryable, because each
//     retry would fail too. The error keeps its type.
//   - If your interceptor replaces the plugin's error for an outage, the plugin adds a cause with the type
//     RedisUnavailable or RedisDenied and an empty message. That cause makes the retry wait for Redis.
//   - Locks and limits from a later plugin's interceptor count as the workflow's own. They also apply to the activities
//     of DeleteConfigs and PinConfigs, but not to those of RunLocked, RunLimited and KeepConfigs.
//
// # Not for
//
// Retrying your activity's own errors. Use Temporal's RetryPolicy for those.
package interceptors

// # How an activity runs
//
// ExecuteActivity in activity_attempt.go runs an attempt from top to bottom. "The user's code" is the registered activity.
//
//	read the policy from the header                                       header.go
//	wait while Redis is unavailable      PAUSED                           activity_waiter.go
//	load the config                                                       activity_waiter.go
//	wait for the canceled activities of its hold                          activity_holdcanceled.go
//	claim the task queue's permit        WAITING, if none is free         activity_queuepermit.go
//	take a slot                          WAITING, if none is free         activity_waiter.go
//	acquire the locks, then the permits  WAITING, if others hold them     activity_locker.go, activity_turnwait.go
//	after a wait, check that the activity was not canceled                activity_waiter.go
//	run the user's code                  RUNNING                          activity_attempt.go
//	cancel it if a lease is lost, or Temporal has given up on it          activity_leasewatch.go
//	release the locks and permits                                         activity_locker.go
//	classify the outcome                                                  activity_attempt.go, activity_faults.go
//	requeue the attempt if it could not start                             activity_requeuer.go
//
// # In the workflow
//
// The files with the prefix workflow_ have to replay the histories of all releases. A call of an activity passes
// through these steps:
//
//	reject it or write its header, and track it in its holds    workflow_schedule.go, workflow_call.go
//	the program's own interceptors
//	correct the header, and note the SDK's future               workflow_send.go
//	publish its result                                          workflow_results.go
//
// ending.go publishes how the run ended.
//
// RunLocked and RunLimited hold a lock or a permit across a workflow's steps. workflow_runlocked.go schedules an activity
// that waits as above and leaves its lease in Redis as a hold, and another one that releases it. activity_holdkeeper.go has their
// steps, and the check before the code of each activity in between. workflow_holdinside.go, workflow_holdnested.go and
// activity_holdcanceled.go make the release wait for what the function has started.
//
// After a wait of a second or more, AcquireHold calls DescribeWorkflowExecution once, so that a paused workflow takes
// no hold. A paused workflow can still get the hold after a shorter wait, or if that call fails. While the workflow is
// paused, AcquireHold checks again with a backoff of up to a minute.
//
// Waits for canceled activities poll the same API, and the waiters of one run share the requests. They identify those
// activities by type and start time, so they may also wait for canceled activities outside the hold. A worker that may
// not call that API waits for the whole minute. The release waits for canceled activities in AwaitCanceled, which
// appears in history but has no status events. AwaitCanceled and ReleaseHold have priority 1, the highest.
//
// # Where work waits
//
// Behind a queue limit (worker.Options.QueueLimits), work waits in Temporal's task queue, because the worker gets a
// permit before it polls. For WithLock and WithLimit, activities form a line in the worker, by priority and age, and
// only its head queries Redis. An activity that is not among the first ten is requeued if its turn is over 20 s away,
// and returns shortly before that. For Redis itself, attempts wait in the worker.
//
// With a schedule-to-start timeout, the delay of such a requeue is at most half of that timeout, or 10 s if that is
// longer. Temporal starts the timeout when the delay ends. But if a worker shortens the delay, the time since the
// requeue can count too, so workers do that only while less than half of the timeout has passed. A stopping worker
// shortens the delays of the activities that it has requeued, though not below the backoff of their retry policy.
// If a worker dies, those activities are delivered when their delays end.
//
// docs/reference/waiting.md has the rules for who starts next, among workers and on a limited queue.
// While an attempt waits for a free slot, it keeps its locks for up to 1 s, and its queue's permit for up to Pause.HoldFor.
//
// If a worker has been without Redis for 11 s, or has never reached it, another worker may do better. So it requeues an
// activity after only a second, up to six times, unless the activity has a schedule-to-start timeout. An activity
// without the plugin's header is requeued that early only by a worker that has never reached Redis.
//
// # How an attempt waits
//
// Activities are scheduled with the configured options, and the server enforces them. With the plugin on the
// worker's client, an attempt that waits does this:
//
//   - It frees its slot: the plugin's slot supplier does not count attempts that wait. So the worker polls
//     for other tasks. The attempt takes a slot again before its code starts.
//   - It pauses its clock, which replaces the SDK's deadline. It sends heartbeats, and shortly before a timeout asks
//     the server for 30 s more (UpdateActivityOptions). Start-to-close grows by every wait. Schedule-to-close grows
//     only by waits for Redis, not by those for locks. Local and standalone activities get no more time.
//   - After a minute at most (Pause.HoldFor, LockWait), it is requeued: it raises MaximumAttempts by one, and
//     fails with a retryable error. The next attempt starts from the top, on any worker.
//
// To follow a wait, read activity_attempt.go, activity_waiter.go, activity_turnwait.go and activity_requeuer.go. The
// clock and the slots are in internal/temporalapi/activitytask.

// The files, by subject:
//
//	worker.go, client.go             NewWorker and NewClient, which create the interceptors
//	options.go, policy.go, pause.go  the settings
//	host.go                          what the interceptors need from package worker
//	header*.go                       what a workflow sends with an activity
//	workflow_*.go                    workflow code; WithLock is in workflow_named.go, and WithConfig in workflow_with.go
//	workflow_end.go, ending.go       the final event of a run
//	activity_*.go                    what runs around an activity's code
//	errortypes.go                    the types of the errors that Temporal gets
//	namespace.go                     handles a worker whose Temporal namespace is not the plugin's
//
// Besides the steps above, an attempt has these parts:
//
//	activity_call.go           the data that all parts share
//	activity_reporter.go       publishes statuses and progress
//	activity_heartbeater.go    sends heartbeats during a wait
//	activity_waitspans.go      records a span for each wait
//	activity_lockkey.go        calls the user's functions that name locks
//	activity_retry.go          makes a retry wait for Redis
//	activity_storewaiter.go    makes the calls of the user's code to the stores wait for Redis
//	activity_accountwaiter.go  manages the attempt while its HTTP requests wait in the Transport
//	activity_hold*.go          acquires, checks and releases holds
