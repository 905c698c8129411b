// Package activitytask lets an attempt of an activity wait without using its time or a slot.
//
// The server enforces all time-outs and counts all attempts. A Clock knows how long its attempt has
// waited, and asks the server for that much more with UpdateActivityOptions:
//
//	start-to-close      is longer by all waits
//	schedule-to-close   is longer by the waits for Redis
//	maximum attempts    is higher by the attempts that workers gave back
//
// It asks only when the server's time is about to end, so most waits need no request.
//
// The SDK has a deadline of its own, and drops results that come after it. Connection moves that
// deadline out of the way when a task arrives. The Clock then ends the code's context, and Connection
// drops late results, at the moment when the SDK would have, plus the waits.
//
//	arriving    the SDK reads the arguments       Connection makes the Clock
//	running     the interceptors have the task    from Begin to End
//	reporting   the SDK stores the result         until Connection sees the report
//
// Slots replaces the SDK's fixed number of activity slots by one that leaves out waiting attempts.
//
// Not for local and standalone activities: the server has no such request for them.
package activitytask
