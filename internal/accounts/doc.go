// Package accounts keeps the requests of all workers within the rate limits of an HTTP API or a model provider. The
// provider counts the requests, and may report its limits in each response. Workers store the reported limits in Redis,
// and subtract the cost of each request from them. They do so separately for each account, which is a combination of a
// host, a credential, a model, and one quota if the provider names several.
//
// # The path of a request
//
// call.go has these steps from top to bottom:
//
//	describe it        its account, and an estimate of its cost      request.go, routes.go, package apirequest
//	wait in line       in its process, by priority and age           wait.go, line.go, deadline.go
//	take its cost      from the stored limits, in one round trip     state.go, account.lua
//	send it
//	read the answer    its limits, and whether it is a rejection     answer.go, package limitheader
//	update the limits  in the background                             correction.go, observation.go, package pace
//	rejected?          it backs off, and returns to the line
//
// Each process keeps its waiting requests in a queue, called a line, and only the first request of the line polls
// Redis. If the account has no room, Redis records that request in the account's state, and younger requests of other
// processes have to leave room for it. The state records only the eight processes that are next. Other processes poll
// less often (pollInterval), and are counted under a separate Redis key (overflow.go).
//
// A request's estimated cost is one token for every four bytes of the body, and 1,600 tokens at most for an image or a
// file. max_tokens is added until responses show that the provider does not count it. The limits in a cached response,
// which has an Age above 0 or X-From-Cache, are ignored.
//
// # What delays a request
//
//	a bucket     tracks one rate limit. It delays a request while it has less than the request's cost plus a reserve.
//	             If no response confirms the bucket within MaxWait, requests are sent one by one, so that no header
//	             stops an account for longer.
//	a pause      follows a rejection whose headers show a used-up limit, or many rejections in a row.
//	an interval  separates requests before the first response, after a pause until one is accepted, and while too many
//	             are rejected. A success lets one request skip the interval (replacements.go).
//
// Until the first response of a new account arrives, its requests start up to 200 ms apart. A pause lasts for the
// Retry-After. If there is none, the pause lasts up to about 10 s. The same applies to a Retry-After above MaxWait,
// because such a long value may be wrong. A rejected request without Retry-After has its own backoff, which doubles from
// 0.4 to 8 s.
//
// A rejection that causes no pause or interval delays only its own request. After its third rejection, a request causes no
// more pauses. When a retry is rejected again, two other requests go before the next retry (line.mustYield).
//
// A 529, or a 503 whose headers report a limit, means that the provider is overloaded, and does not lower the rate.
// Some gateways limit an account's parallel requests. Once a process has seen such a limit, a rejection with
// Retry-After throttles the account only if the rejection names a different limit as its cause.
//
// # How a bucket refills
//
// Headers do not say how a limit refills. So observation.go starts with an assumption, and corrects the assumption
// when responses contradict it:
//
//   - The limits of model providers, and all limits without a reset, are token buckets.
//   - Other limits are fixed windows, which are used up completely. Requests then wait for the reset, and up to a second
//     longer if the reset is a rounded date. A window whose reset is always one second away reopens each second.
//   - A reset that moves with each request, such as "an hour from now", belongs to a token bucket. If a reset is
//     beyond MaxWait and a whole number of minutes away, requests first wait for only 5 s, to see whether it moves.
//   - A Retry-After that is earlier than the reset allows gets one try. If that is rejected too, the reset decides.
//   - A remaining count that has always been 0 may be wrong, so requests wait for it only after a rejection.
//
// # Paths with different limits
//
// If responses name their quota, each process remembers which paths use which quota. When three paths below a prefix
// use the same quota, new paths below that prefix are assumed to use it too (routes.go). If responses name no quota,
// but show that paths have different limits or that some have none, the account ignores those headers for an hour
// (correction.noteMixedLimits, probes.go).
//
// # Redis
//
// An account's state is one JSON value, which expires ten minutes after its last use, or at the reset of a window if
// that is later. The script account.lua grants requests and records waiters. All other changes are computed in Go, and
// stored by compare-and-swap, with a backoff after conflicts. A process that gets no reply within 200 ms decides with
// its in-memory copy of the state, and merges that copy into Redis when Redis responds again (replica.go).
//
// # After changing a rule or a constant
//
// simulation_test.go and simulation_nightly_test.go show what the rules achieve for callers that never run out of
// work. Run them many times, since backoffs have jitter.
//
// scenario_test.go generates steady traffic, trickles and batches, against buckets, windows and limits on concurrency,
// with timeouts, sporadic errors, outages and a slow Redis.
//
// In 96 % of 1,000 such scenarios, the transport completes at least 80 % as many calls as a client that only retries.
// Where the API rejects most of that client's requests, the transport gets a sixth as many rejections in total. Over
// half of its requests can be rejected in the first minutes under an unreported limit of less than one request a
// second, or if a fast API takes half a second to reject a request. Compare your result with these figures:
//
//	SEED=70000 go test -v -timeout 30m -tags integration,nightly ./internal/accounts -run new_seeds -scenarios 1000
//
// # Not for
//
//   - Exact counts: costs are estimates, and other programs may use the same key.
//   - Costs in points, errors inside a 200, or guessing a limit from latency.
//   - Using less than the provider allows: package limits has token budgets.
package accounts
