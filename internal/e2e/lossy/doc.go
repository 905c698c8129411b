// Package lossy has no code. In its tests, concurrent clients use the cache, configs, counters, locks, holds and events
// through a proxy, and check the history of what they see against the promises. The proxy loses replies and cuts pipelines.
// On the rough network it also delays, reorders and repeats requests.
//
// SEED decides the faults and the clients' pauses, but not the scheduling. To repeat a rare failure, use -count, or the
// build tag nightly, which makes each history longer, and runs the rough network for ten minutes.
package lossy
