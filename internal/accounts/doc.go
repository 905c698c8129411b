// Package accounts keeps the requests of all workers within what an HTTP API or a model provider allows. The provider
// counts, and may report its limits in each response. Workers share a copy of them in Redis, for each account: a host,
// a credential, a model, and one limit if the provider names several.
//
// # The way of a request
//
// call.go has it from top to bottom.
//
//	describe it        its account, and an estimate of its cost      request.go, credential.go, body.go, model.go, routes.go
//	wait in line       in its process, by priority and age           wait.go, line.go, deadline.go
//	take its cost      from the copy, in one round trip to Redis     state.go, account.lua
//	send it
//	read the answer    its limits, and whether it is a rejection     answer.go, package limitheader
//	correct the copy   in the background                             correction.go, observation.go, package pace
//	rejected?          it waits again, out of line or in line
//
// Only the first request of each process asks for room. If there is none, the state notes it, and younger requests of
// other processes have to leave room for it.
//
// # What holds a request back
//
//	a bucket   has less than its cost and a reserve. A response confirms a bucket for MaxWait at most; after that,
//	           requests probe it one by one. So no header stops an account for longer. bucket.go has its kinds.
//	a pause    follows a rejection that its own headers explain, or many in a row.
//	a gap      separates requests before the first response, after a pause until one is accepted, and while the account
//	           has a rate, because too many requests were rejected. A success lets one request skip it (replacements.go).
//
// Any other rejection is the request's own, and holds back only that request. simulation_test.go shows what the rules
// achieve for callers that never run out of work, and scenario_test.go generates other traffic. After you change a rule
// or a number, run the first many times, and TestGenerated_scenarios_of_new_seeds with 1,000 scenarios.
//
// # Redis
//
// A state is one JSON value, which expires ten minutes after its last use, or at the reset of a window.
// The script takes from it. All other changes are computed in Go, and stored by compare-and-swap. A process that gets
// no reply within 200 ms decides with its own copy, and merges that into Redis when Redis responds again (replica.go).
//
// # Not for
//
//   - Exact counts: costs are estimates, and other programs may use the same key.
//   - Costs in points, errors inside a 200, or guessing a limit from latency.
//   - Using less than the provider allows: package limits has token budgets.
package accounts
