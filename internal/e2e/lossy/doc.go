// Package lossy has no code. In its test, concurrent clients use the cache, counters, locks and events through a proxy
// that loses replies and cuts pipelines, and check the history of what they see against the promises.
//
// SEED decides the faults and the clients' pauses, but not the scheduling. To repeat a rare failure, use -count, or the
// build tag nightly, which makes each history longer.
package lossy
