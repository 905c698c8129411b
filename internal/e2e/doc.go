// Package e2e has the end-to-end tests. They run the plugin with a real Temporal server and a real
// redis-server, in one process and in several.
//
// The tests are in these files:
//
//	locks and limits   locks (Critical), namedlocks (WithLock, WithLimit), waitorder, canceledwaiters, fleet
//	holds              hold*
//	queue limits       queue*
//	outages            outage*, connections, sickworker, unknownreplies, wrongaddress
//	timeouts, retries  timeextension, attempts, heartbeats, retrypolicy, waitcost, parity* (with and without the plugin)
//	status events      status*, runs, events, hiddenerrors, memory, pipeline
//	large payloads     payload*
//	the transport      transport
//	monitoring         trace*, alerts
//	start and stop     lifecycle, stop*, pluginclose
//	earlier releases   replay, upgrade, rollingdeploy, holdupgrade*
//	operating Redis    acl, deployconfig, encryption, erasure, managed, redismove
//	Temporal features  owninterceptors, namespace, nexus, standalone, http2streams
//
// With the tag nightly, init functions add cases to the tests in outage, replay and sickworker, and tighten parity*.
// The packages chaos, contractrun, failover, lossy, manual and sizing have further suites.
//
// The tests share these helpers, whose files have the prefix helper_:
//
//	fixture   a client with the plugin (setup), its workers and workflows
//	calls     a workflow that only calls activities, and code for those
//	cuttable  a setup whose connection to Redis a test can cut
//	operator  what the server reports about a pending activity, and what an operator can do to it
//	process   workers in processes of their own, and a monitor of their critical sections
//	jobs      activities with locks, limits and priorities, and records of their starts and overlaps
//	holder    a workflow that runs steps inside a hold, and who holds a name
//	scripts   steps for the workflow of package holdscript, and its worker
//	replayer  recorded histories, their replay, and the events of a history
//	releases  programs that are built with an earlier release
//
// Not for: behavior that a unit test can check.
package e2e
