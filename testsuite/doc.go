// Package testsuite has test environments for users of the plugin.
//
// One call returns a Temporal test environment with the plugin and an embedded Redis. It needs no container:
//
//	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
//	env.RegisterActivity(charge)
//	refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: cfg})
//	env.ExecuteWorkflow(checkout, refs[0])
//
// Package testsuite/contract has the suites that every implementation of a ConfigStore, a
// LockManager or a Publisher and Subscriber must pass.
//
// Promises: each environment has its own Redis and ignores the REDIS_* variables of the process,
// and everything stops at the end of the test.
//
// Locks and limits by name are enforced, and HoldLock and HoldLimit make a workflow wait for them. Set the options of
// the worker in Options.Worker, because SetWorkerOptions panics.
//
// Not for tests of queue limits, the Transport, failover or latency. Use real servers for those.
//
// Note that Temporal's test environments skip all activity interceptors, and so the plugin, for an
// activity that is mocked with OnActivity(...).Return(value). They run them for one that is mocked
// with a function.
package testsuite
