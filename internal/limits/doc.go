// Package limits keeps what all workers have to know about a limit besides its permits: an operator's overrides,
// and the time before which nothing starts. It lives in the main Redis. Package locking has the permits.
//
// A worker process has one View. Operators use the Admin of package limitadmin, which shares the stored formats in
// override.go, report.go, starts.go and known.go.
//
//	id := limits.ID{Kind: limits.Named, Name: "anthropic"}
//	state, err := view.Read(ctx, id, limits.Values{Concurrency: 20}) // the code's values
//	if state.Reason != limits.Open { <-state.Changed ... }           // and read again
//	lease, err := locks.Acquire(ctx, id.Name, WithPlaces(state.Concurrency), WithHighestPlace(state.Highest))
//
// # Three times
//
// A limit has three times before which nothing starts. They are stored separately, on Redis' clock, and the latest one applies.
//
//	budget    View.Spend moves it by tokens ÷ rate. It is never more than Burst behind the clock, so an unused
//	          budget allows that many seconds of tokens at once. Only queue limits have one. Its rate is stored
//	          beside it, and the first View that has another rate converts a debt to that.
//	backoff   View.Backoff only ever moves it forward.
//	pause     Admin.Pause only ever moves it forward. Admin.Resume and Admin.Reset remove it.
//
// Budget and backoff are never more than MaxDelay ahead of the clock, and Admin.Clear removes them.
//
// Views and Admins note Redis' clock in a key, once a second at most. The first to find the clock behind that time moves
// the stored times back by as much (clock.lua), so every wait and override lasts for the time that it had left.
//
// A fourth time delays polls instead of starts. It spaces the polls of all workers by the tokens that a task is
// expected to spend (View.Expect), so that they do not all pull tasks when a debt ends.
//
// # How it works
//
// The overrides of all limits are one value in Redis, and so are their backoffs. Each begins with a version. Five
// times a second a View runs one script (sync.lua), which returns those values if their versions have changed, and
// the budgets of the View's queues. So a View knows every override, also of names that it has not used yet, and
// the number of names costs Redis nothing. While its process gets no permits, a View runs the script half as often.
// A View whose names have not been used for a minute sends nothing.
//
// Spend and Backoff take effect in the View immediately, and start the next sync, which carries them. Spent tokens
// travel in numbered batches. A batch is sent again until Redis confirms it, and Redis charges it once. The next holder
// of a permit has to know of these charges before it starts. So a permit's holder calls Flush before the release, and
// the next one calls Sync after the grant.
//
// A View that has had no reply for a second reports Unavailable for every limit, because it could be missing a
// pause. If Redis denies the script, the View logs that and continues with what it knows: the code's values,
// and the budget and backoffs of its own process. It sends those when Redis allows it again.
//
// About once a second, the Reporter of a View stores a report of its limits and waiters, from which Admin.List is made.
// If nothing has changed, it does so every 3 s. The report expires with its process.
// That a task queue has a limit is remembered for a day (known.go).
//
// All keys share one slot of a Cluster. A View needs no channel, and only commands that configs and locks need.
//
// # Not for
//
//   - Exact budgets: calls in flight overshoot.
//   - Durable settings: if Redis loses an override, the code's value applies.
package limits
