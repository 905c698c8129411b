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
package testsuite
