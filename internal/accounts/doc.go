// Package accounts keeps the requests of all workers within what a model provider allows. The provider counts, and
// reports its limits in each response. Workers share a copy of them in Redis, for each account: a host, a credential
// and a model.
//
// # The way of a request
//
//	describe it        its account, and an estimate of its cost      request.go, body.go
//	wait in line       in its process, by priority and age           account.go, line.go
//	take its cost      from the copy, in one round trip to Redis     state.go, account.lua
//	send it
//	correct the copy   from the headers, in the background           headers.go, correction.go
//	rejected?          the account pauses, and it waits again        transport.go
//
// Only the first request of each process asks for room. If there is none, the state notes it, and younger requests of
// other processes have to leave room for it.
//
// # What holds a request back
//
//	a bucket   has less than its cost and a reserve. A response confirms a bucket for MaxWait; after that, requests
//	           probe it one by one. So no header stops an account for longer.
//	a pause    follows a 429, 503 or 529, for Retry-After or with backoff.
//	a gap      separates requests before the first response, and after a pause until one is accepted. If the provider
//	           reports no buckets, the gap stays, and is the pace: rejections lengthen it, and other responses shorten it.
//
// # Redis
//
// A state is one JSON value, which expires ten minutes after its last use. The script takes from it. All other changes
// are computed in Go, and stored by compare-and-swap. A process that gets no reply within 200 ms decides with its own
// copy, and merges that into Redis when Redis responds again (replica.go).
//
// # Not for
//
//   - Exact counts: costs are estimates, and other programs may use the same key.
//   - Using less than the provider allows: package limits has token budgets.
package accounts
