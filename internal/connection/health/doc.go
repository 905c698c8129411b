// Package health monitors whether Redis is usable for a client. A Monitor learns this from the
// results of the client's own commands (the traffic) and from probes.
//
// A Monitor is in one of four states:
//
//	Unknown    the Monitor was not started, or the first probe has not ended
//	Up         Redis answers and accepts writes
//	Degraded   a failure is not confirmed as an outage, or some masters of a Cluster are unusable
//	Down       Redis is unusable: work that needs it has to wait
//
// Rules:
//
//   - The first failure of traffic leads to Degraded and to a probe at once. Down takes two
//     failures in a row, one of them a probe's, so a burst of time-outs alone is no outage.
//   - A probe writes a key, because a server may answer PING and refuse writes: a replica, full
//     memory, too few replicas, a disk error, a Cluster with unassigned slots. On a Cluster it
//     also sends PING to every master; Down means that none answers, or that the write failed on
//     an answering Cluster.
//   - Probes use a connection of their own, with the client's options and a time limit of 1 s,
//     so retries and a full pool do not delay them. If the program made the client, they use that.
//   - From Down, two successful probes lead back to Up. While Redis is down there are about 10
//     probes a second, or 2 if Redis denies access.
//   - While traffic succeeds there are no probes. An idle client causes one a second.
//   - The log has one line at the beginning of an outage and one at its end, and one error per
//     outage if Redis denies access. Logs, metrics and Status never contain the text of an error.
//
// monitor.go changes the state, schedule.go decides when to probe, and probe.go how. Which errors are
// failures is in the table of rediserr/outages.go.
//
// Not for the check at start, which explains problems to an operator
// (redisstate.Conn.Inspect), nor for deciding whether to retry an operation: see its error
// (package rediserr).
package health
