// Package sentinel connects a client to the master that Redis' sentinels report, and to no other.
//
// In a failover the old master keeps responding for seconds, and the sentinels report the new one at different
// times. A client that follows one sentinel, as go-redis' own does, then reads the old master while others write to
// the new one, and misses what they have saved. Three rules prevent that:
//
//   - The master is the server that a majority of the responding sentinels report. A Master queries each of them
//     every 100 ms, including those that are not in the URL. A sentinel with several addresses has one vote.
//   - A reply counts only if that majority reported its server less than 300 ms ago. When it reports another
//     server, all connections to the old one are closed.
//   - The client uses the new master only after those 300 ms. By then no other client trusts the old one.
//
// A sentinel promotes the replica about a second before it reports the new address. What the old master
// acknowledges meanwhile is lost. So as soon as a sentinel reports that it leads a failover, replies wait for its
// outcome, and go-redis then retries their commands on the new master.
//
// After a dial to the master has failed, another server may get its address. So new connections are used only once the
// sentinels have reported that address again, or the master has replied on an older connection.
//
// The rules do not cover three cases. While no sentinel responds, the client stays with the last master. In a split
// network, a client that reaches only the old master and the sentinels beside it stays with that master too. And a
// process uses its first master immediately, since it cannot know whether that one is new.
//
// Not for durability: a failover can still lose writes, if the replica lags or the report comes late.
package sentinel
