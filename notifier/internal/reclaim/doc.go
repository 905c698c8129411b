// Package reclaim decides which event logs to pack or delete when Redis gets full, and when new events have to wait.
// It knows nothing of events or of their stored form: package notifier does the work behind [Logs].
//
// # Rounds
//
// Publishers free memory in rounds. One process at a time runs a round on a master. It finds the logs with SCAN, so
// appends maintain no list for it. A round takes these steps, and stops 2 % below the threshold of each:
//
//	from 70 %  pack the logs of ended workflows; drop the statuses of all but the two newest runs of a workflow id
//	from 90 %  delete the logs of ended workflows, failures last; shorten the other logs; delete those logs too
//
// Each step takes the oldest logs first. The order is exact up to 10,000 logs on a master. Beyond that, a step takes
// the oldest quarter of each 10,000. When Redis is 95 % full, new events wait in the queue, so a round does not finish
// its scan first: within each 10,000 keys, it packs and prunes logs, and deletes the older half of the logs of
// successful workflows, down to 93 %.
//
// These rules limit a round:
//
//   - Below 95 %, the events of a namespace keep 2 % of the limit. With an evicting policy, they always keep 5 %.
//   - If a Redis with noeviction would be over its limit even without the namespace's events, the round first waits 30 s.
//   - A log is deleted no sooner than 5 s after its packing or its last event, by the publishers' clocks. If such fresh
//     logs keep Redis above 95 %, logs that are later in the order are deleted first.
//   - A log is not packed if it is larger than 32 MB, or so large that reading it could fill Redis.
//
// The next round starts when the memory has grown by 2 %, or has reached the next threshold. Otherwise the pause is 50
// times as long as the scans took, or ten minutes if nothing is written. While new events wait, the pause is only as long
// as the scans took.
//
// An evicting Redis of which other keys take about 90 % counts as a cache. New events wait there in two cases only:
//
//   - No round has found out yet whether it is a cache, and the process has written 0.5 % of the limit.
//   - Redis has never been at its limit, the process saw it reach 95 % in the last 10 s, and has written 1 % of the limit
//     since. The other keys may then be fresh logs of another namespace, which are deleted soon.
package reclaim

// Each publisher has a Guard, which has a reclaimer for each master:
//
//	guard.go      may new events be sent, or do they wait for a round?
//	room.go       how many events one round trip may carry
//	reclaimer.go  is a round due, given the readings of package memory?
//	turn.go       one process at a time runs a round, and shares its result
//	round.go      which steps run, and how much may they free?
//	steps.go      what each step does, to which logs, and in which order
//	sweep.go      applies steps until the memory is down to a goal
//	scan.go       finds the logs
//	logs.go       what this package needs of the logs
