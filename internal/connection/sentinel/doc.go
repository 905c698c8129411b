// Package sentinel connects a client to the master that Redis' sentinels name, and to no other.
//
// In a fail-over the old master keeps answering for seconds, and the sentinels name the new one at
// different times. A client that follows one sentinel, as go-redis' own does, then reads the old master
// while others write to the new one, and misses what they have saved. Three rules prevent that:
//
//   - The master is the server that a majority of the answering sentinels name. A Master asks each of them
//     every 100 ms, also those that the URL leaves out.
//   - A reply counts only if that majority named its server less than 300 ms ago. When it names another
//     server, all connections to the old one end.
//   - The client uses the new master only after those 300 ms. By then no other client trusts the old one.
//
// A sentinel promotes the replica about a second before it says so. What the old master acknowledges
// meanwhile is lost. So from the moment when a sentinel reports that it leads a fail-over, replies wait for
// its outcome, and go-redis then repeats their commands on the new master.
//
// The rules do not cover two cases. While no sentinel answers, the client stays with the last master. And a
// process uses its first master at once, since it cannot know whether that one is new.
//
// Not for durability: a fail-over can still lose writes, if the replica lags or the report comes late.
package sentinel
