// Package statecache is the engine of redisstate.Cache, which documents the guarantees. It keeps
// rows of the application's database, called states, in Redis.
//
// For each state, Redis also holds a guard (a random token) and a list of the changes in progress.
// A state is valid only under the guard that it was loaded under.
//
//   - A read (engine_lookup.go, engine_read.go) gets the guard, or creates it. If it loads the state, it stores it
//     under that guard, unless a change is listed.
//   - A change (engine_change.go) adds itself to the list and deletes the guard before its commit.
//     After the commit it deletes the guard again, and then removes itself from the list.
//   - An invalidation deletes the guard.
//
// So nothing that was loaded before a commit is used after it, and since every read fetches the
// guard from Redis, this takes effect in all processes immediately.
//
// A state is stored or shared only if its decoded copy equals it (encoding.go).
//
// Not for validating options and ids: package redisstate does that.
package statecache
