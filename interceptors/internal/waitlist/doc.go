// Package waitlist orders the activities of one worker that wait for the same lock or limit, and decides which of
// them stay in the worker. It does no I/O.
//
// Each name has a line, ordered by Temporal's priority and then by the time at which the activity was scheduled.
// Both survive a requeue, so an activity returns to its position. Only the first waiter in the worker sends requests to Redis.
//
//	          Join                    Leave
//	arrives --------> in the worker --------> holds the lock, or has failed
//	   ^                    |
//	   |                    | Requeue: its turn is far off, or it has waited for long enough
//	   +---- in Temporal <--+
//
// A waiter stays in the worker if its turn is expected within Options.Horizon. The others are requeued with a delay
// that brings them back shortly before their turn. They keep their position meanwhile, so that later arrivals get
// longer delays.
//
// # The estimate
//
// The speed of a line is estimated as the number of permits divided by the mean time for which one is held. The
// estimate is deliberately too high if other workers share the permits: an activity that returns early is requeued
// again, but one that returns late leaves permits idle. Observed throughput is unsuitable, because idle permits lower
// it, which lengthens the delays, which idles more permits.
//
// The estimate is too low when a stuck lock is released or a limit is raised. Requeued waiters then reach the
// front long before they are due, and the line wakes them. It is also too low when waiters that it counts have been
// canceled. So a line that has no waiter in the worker wakes one every few seconds, and forgets those that are gone.
// A worker that stops wakes all of them, so that they join the lines of other workers.
//
// # Not for
//
// Ordering the waiters of several workers: each worker knows only its own waiters. Package locking orders the workers.
package waitlist
