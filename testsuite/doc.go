// Package testsuite has test environments for users of the plugin.
//
// [NewWorkflowEnvironment] and [NewActivityEnvironment] return a Temporal test environment with the plugin and an
// embedded Redis. They need no container:
//
//	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
//	env.RegisterActivity(charge)
//	refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: cfg})
//	env.ExecuteWorkflow(checkout, refs[0])
//
// Package [github.com/compozy/temporal-redis/testsuite/contract] has the suites that every implementation of a
// [redisstate.ConfigStore], a [locking.LockManager] or a [notifier.Publisher] and [notifier.Subscriber] must pass.
//
// Promises: each environment has its own Redis and ignores the REDIS_* variables of the process,
// and everything stops at the end of the test.
//
// Locks and limits by name are enforced, and HoldLock and HoldLimit make a workflow wait for them. Set the options of
// the worker in [Options.Worker], because SetWorkerOptions panics.
//
// Not for tests of queue limits, the Transport, failover or latency. Use real servers for those.
//
// Note that Temporal's test environments skip all activity interceptors, and so the plugin, for an
// activity that is mocked with OnActivity(...).Return(value). They run them for one that is mocked
// with a function.
//
// # Differences from a real worker
//
//   - Activities wait in virtual time, and a wait can last up to 10 % longer than necessary. Inside a hold, that
//     delay counts against the schedule-to-close timeout of the hold's waiters. Heartbeat details do not survive a
//     wait. To wait in real time instead, set Plugin.Pause.Hold to interceptors.On.
//   - Waiting for a permit that a running activity holds takes no virtual time, because an activity's code takes
//     none. To test a long wait, use HoldLimit.
//   - The schedule-to-close timeout of a wait starts again whenever a workflow releases any hold.
//   - An activity closes as soon as it is canceled. So a hold is released, and a compensation starts, without waiting
//     for the canceled activity's code to return.
//   - Workflows acquire a hold in order of arrival, regardless of their priority. If a workflow closes without
//     releasing its hold, the hold is never freed.
//   - If an outage fails the commit of a cached state or a call of Acquire, the activity's retry does not wait for
//     Redis.
//   - Events always include error messages, even if your failure converter hides them.
//   - If an activity still runs when the test ends, the environment waits for 10 s, or for Plugin.FlushTimeout if
//     that is set, and then cancels its context. The test fails if the activity does not return.
//
// # Other things to test
//
// To make a critical activity wait, call HoldLock("default-test-namespace/default-test-workflow-id").
//
// Set headers and context propagators on the environment, because the settings of your own WorkflowTestSuite do not
// apply.
//
// For code outside workflows, create a plugin with the URL embedded://. Give such a plugin to a replayer too, or
// concurrent holds fail with "adding duplicate command".
//
// Your own [locking.LockManager] or [notifier.Subscriber] has to wrap the plugin's, because only that can create
// leases and subscriptions.
package testsuite
