// Package queuelimit limits how many activities of a task queue run over all workers. A worker takes a permit
// before it polls, so the backlog stays in Temporal, with its order, priorities and metrics.
//
// Each worker has a Pool. It is the slot supplier of the worker's activities, and the interceptor claims a permit
// from it for each attempt:
//
//	pool := queuelimit.New(queue, base, innerSlots) // when the worker is configured; put it into the Tuner
//	pool.Start(resources)                           // when Redis is open
//	permit, err := pool.Claim(ctx, task)            // in each attempt; TryClaim does not wait
//	defer permit.Release()
//	pool.StopPolling()                              // when the worker begins to stop
//	pool.Close(ctx)                                 // when it has stopped
//
// # The way of a permit
//
//	Redis --> a poll --> its task --> an attempt --> Redis
//	            |           |
//	            +-----------+-- unclaimed for a second --> Redis
//
// ReserveSlot takes a slot of the inner supplier, then waits for a permit, and only then lets the SDK poll. The
// SDK does not link a slot to its task, so an attempt claims any permit that a task or a poll has. A released
// permit always returns to Redis, which hands it to the next worker. That happens while the SDK
// still reports the result, so it costs no time.
//
// # With and without a backlog
//
// Polls keep their permits like this while the worker expects a backlog, as it does at its start. A poll that has had
// no task for a second ends that expectation, and releases its permit, or an idle worker would starve a busy one. It
// stays open, because canceling a poll loses tasks.
//
// Without a backlog, a poll that kept its permit would only withhold it from the worker that gets the next task. So a worker
// then has just one open poll. The worker still waits for a permit before it opens the poll, so that no tasks are pulled while
// the limit is full, but releases the permit immediately. The task gets another permit in Claim. A task that is older than its
// poll shows that there is a backlog again. As a result, few tasks wait in the worker, and those are served by priority.
//
// Under a token budget, free permits would all pull tasks when a debt ends, and an urgent task would have to wait for
// the debt of all those. So a worker announces the tokens that activities usually spend (usage.go) for each task that it
// pulls. The next poll, on any worker, waits until the budget has earned them.
//
// One goroutine (supply.go) acquires one permit at a time, for the first of these that needs one:
//
//  1. a running activity whose permit was lost in an outage; it is not canceled
//  2. an attempt that waits in Claim
//  3. a poller that waits in ReserveSlot
//
// Workers of one build are ranked in the same order, and claims by their priority. But a poller goes before an attempt if
// it is the backlog's turn (isTurnOfBacklog).
//
// Waiting attempts and pollers get no permit while the limit is paused (package limits) or Redis is unavailable, and
// polls release their permits then. Polls also release their permits when an override lowers the concurrency. After an
// outage, the permits of running activities are checked first, because Redis may have returned without them.
//
// # Not for
//
//   - Local activities and sessions: they have other slots, and must not call Claim.
//   - Exclusion: after an outage more activities may run than the limit allows, until those from before it finish.
package queuelimit
