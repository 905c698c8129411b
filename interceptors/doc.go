// Package interceptors contains the steps that surround every workflow and activity of a
// worker with the plugin. Package worker installs them. Workflow code says what an activity needs:
//
//	ctx = interceptors.WithConfig(ctx, ref)             // only the ref enters history
//	ctx = interceptors.WithLock(ctx, "customer/acme")   // one at a time with this name
//	ctx = interceptors.WithLimit(ctx, "anthropic", 20)  // at most 20 at once with this name
//	ctx = interceptors.WithTask(ctx, "charge-card")     // the name in status events
//	err := workflow.ExecuteActivity(ctx, "Charge").Get(ctx, nil)
//
// # How an activity runs
//
// ExecuteActivity in activity.go runs an attempt from top to bottom. "The author's code" is the
// activity that a user registered:
//
//	read the policy from the header                                   header.go
//	wait while Redis is away           PAUSED                         wait.go
//	read the config
//	take a slot                        WAITING, if none is free       wait.go
//	take the locks, then the places    WAITING, if others have them   lock.go
//	run the author's code              RUNNING; its context ends if a lock is lost
//	release the locks                                                 leases.go
//	classify the outcome                                              outcome.go
//
// In the workflow, schedule.go writes the header, and ending.go publishes how the run ended.
//
// A Policy per activity type decides which steps apply, and WithPolicy overrides it for a call.
// Activities of another Temporal namespace than the one in the worker's keys are refused.
//
// # Temporal keeps the time
//
// Activities are scheduled with their author's options, and the server enforces them. An attempt
// that waits takes no slot and asks the server for more time. After a minute the worker gives it
// back, and has the server allow one attempt more. That needs the plugin of package worker on the
// client; docs/outages.md has the details.
//
// # Promises
//
//   - While Redis answers, an activity behaves as on a worker without the plugin.
//   - An outage of Redis uses none of the author's attempts and time-outs.
//   - Workflow code does no I/O and adds no command and no event to history, only a header.
//     A history recorded without the plugin replays with it, and vice versa.
//   - Publishing never blocks or fails a workflow or an activity.
//   - The final status of a workflow is what the server has recorded. If the worker's client
//     lacks the plugin, it is what the code returned.
//
// # Not for
//
//   - Business retries.
//   - Locks that last longer than one activity. Use one workflow for the resource.
package interceptors
