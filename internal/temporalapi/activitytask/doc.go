// Package activitytask lets an attempt of an activity wait without using its time, an attempt or a slot.
//
// The server enforces all timeouts and counts all attempts. A Clock knows how long its attempt has waited, and asks
// the server for that much more:
//
//	start-to-close      is longer by all waits, and after a requeue by timeouts.restoreCredit
//	schedule-to-close   is longer by the waits for Redis
//	maximum attempts    is higher by the attempts that were requeued
//	maximum interval    is lower after a requeue, so that requeues do not lengthen the backoff
//
// The Clock asks only when a timeout on the server is about to expire, so most waits need no request.
//
// # States
//
//	Connection sees the task, creates the Clock, and moves the SDK's deadline ten years ahead
//	   |
//	   v
//	ARRIVING    the SDK reads the arguments; Propagator gives its context the Clock's deadline, and after a
//	   |        requeue restores the options
//	   | Begin
//	   v
//	RUNNING     the interceptors wait (Pause), and run the code ---- Requeue ----+
//	   | End                                                                     |
//	   v                                                                         |
//	REPORTING   the SDK stores the result                                        |
//	   | Connection sees the report                                              |
//	   v                                                                         |
//	REPORTED    the Clock makes no more requests  <------------------------------+
//
// In the first three states, the attempt expires when its time plus its waits are over. Its context is then done with
// DeadlineExceeded, so the SDK drops the result and the server's timeout counts, as without the plugin.
//
// # Requests
//
//	UpdateActivityOptions, no field   reads the options: before each change, and when a retry starts
//	                                  wakes a requeued activity (Waker)
//	UpdateActivityOptions             asks for 30 s more, from 10 s before a timeout; takes that time back when the
//	                                  next attempt starts; allows one attempt more before a requeue
//	RecordActivityTaskHeartbeat       keeps a waiting attempt alive, and learns of a cancellation (heartbeats.go)
//	PauseActivity, UnpauseActivity    surround the failure that requeues an attempt after schedule-to-close (unpause.go)
//	DescribeWorkflowExecution         is an attempt whose heartbeat is overdue still alive? was it reset?
//	                                  has the workflow of a lock holder closed, or canceled it? (Runs)
//	                                  have the canceled activities of a run closed? why has the last attempt
//	                                  failed? (Queries)
//	DescribeNamespace                 after a denial: has the token expired? (credentials.go)
//
// Requests about options name an activity, not an attempt. One that arrived late would change the next attempt, so
// the report of a failure waits for it. If the server no longer implements a request, its announced successor is used
// (package activityapi).
//
// A request must not arrive between the timeout of an attempt and the start of the next. Server 1.31 records the end of
// an attempt only for a reported failure, so it dates that retry back to 1970, and a schedule-to-start timeout expires.
// So an attempt that ends in the last second of its time makes no request, nor does one after its heartbeat timeout. A
// slow request for more time can still be late.
//
// # At the server's rate limit
//
// Connection notices when a namespace is throttled (namespace.go, and package throttling). Its workers then:
//
//   - poll only slowly while their waiters grow (waiterlimit.go), unless all rejections have been sporadic, the
//     waiters wait for holds, or tasks could time out in the queue
//   - give up optional requests: most requeues of attempts that can keep waiting, most heartbeats that no timeout
//     needs, and as a last resort the read before a request for more time
//   - ask for time earlier and for more of it, so the server notices a dead worker after 2 minutes instead of 30 s
//   - let waiters resume gradually after an outage
//   - retry reports for longer than the SDK does (report.go)
//
// # The odd numbers
//
// An operator may change the same options, and the server does not record who did. So the values encode it
// (encoding.go):
//
//   - Workers lengthen start-to-close in units of 100 ms + 1 ns. People type whole milliseconds, so the nanoseconds
//     of a timeout are the number of units to take back. 1m0.300000003s is one minute and three units.
//   - An activity that was requeued keeps at least one unit. With that mark, attempts that the server allows beyond
//     the configured ones are requeues. Without it, an operator has added them. The server caps a timeout at 100 years,
//     so one that long cannot keep a unit, and always counts as marked.
//   - 1073741824 (2^30) stands for "no maximum" once an attempt was requeued, because 0 cannot count. A maximum of
//     1073741827 attempts in Temporal's UI is no maximum, and three requeues. A higher configured maximum, such as
//     math.MaxInt32, counts as none.
//   - A maximum interval that a worker has lowered ends in 1 ns, like 4.000000001s. The header has the configured one.
//
// # Side effects of requeues
//
//   - On Temporal 1.28, if a retry is requeued just before the schedule-to-close timeout, the code can run once more
//     than MaximumAttempts.
//   - If an operator resets the activity, the first attempt after the reset restores the configured maximum attempts.
//     If that attempt is lost on its way to the worker, or its update is throttled for seconds, Temporal allows one extra
//     retry for each earlier requeue.
//   - At the rate limit, the code of a requeued attempt may get only half of a start-to-close timeout of under 10 s.
//     If the options cannot be read in half of the start-to-close or heartbeat timeout, the code may also see the
//     server's attempt number and maximum of attempts, which include the requeues.
//   - If Temporal becomes unreachable after PauseActivity, the worker retries UnpauseActivity until Temporal responds.
//     That late call also undoes a pause that an operator has set in the meantime.
//
// # What depends on undocumented behavior
//
// The requests about options are in public preview. The tests named here are one suite in internal/e2e, with the
// prefix TestUndocumented_. Run it with `make versions` before you support another server or SDK.
//
//	new timeouts apply to the running attempt (the         WaitTakesNeitherTimeNorSlot,
//	documentation says: to the next)                       WaitInTheCodeGetsMoreTime
//	an update of no field returns the options              WaitLeavesTheNextAttemptItsOptions
//	the server keeps the nanoseconds of a timeout          WaitEndsWithAnAttemptThatDoesNotCount
//	a paused activity is retried after schedule-to-close   WaitResumesOnAnotherWorker
//	an update replaces the delay of a pending retry        WaitersWhoseTurnIsFarOffWaitInTemporal
//	a new maximum interval applies to the next retry       RetriesAfterAWaitAreAsWithoutThePlugin
//	the SDK takes its deadline from the poll's response,   ActivitiesBehaveAsWithoutThePlugin
//	and derives its context from a propagator's
//	the SDK reserves a slot before it polls                WaitFreesSlotsOfAProgramsTuner
//
// # Files
//
// clock.go has the states and the timer, clock_requests.go and clock_requeue.go the requests, and timeouts.go the
// deadlines. slots.go wraps the worker's slot supplier, so that attempts that wait do not count against it. polls.go
// wraps it again, so that a stop loses no task.
//
// # Not for
//
// Local and standalone activities get no more time. The server has no request that updates the options of a local
// activity, and disables that request for standalone activities.
package activitytask
