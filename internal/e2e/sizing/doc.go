// Package sizing has no code. Its nightly test measures how many bytes of Redis a config, a workflow's events,
// a lock and a payload take, and compares them with the table of memory in docs/scaling.md. The tests TestScaling_*
// measure the commands and the processor time in that page's tables of features.
//
// In those tables, the rows for activities use one worker and workflows of ten activities. The rows for idle workers
// use ten workers, and the other rows simulate 10 to 300 workers in one process. While those workers wait for a limit,
// no permit is released. On the Cluster, each event has its own round trip, and there are no subscribers.
//
// On 2 cores, for a workflow with 10 activities, Redis spends about 4.4 ms on storing the events one by one, and
// 3.6 ms on packing and deleting them.
package sizing
