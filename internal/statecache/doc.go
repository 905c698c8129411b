// Package statecache is the engine of redisstate.Cache, which documents what it promises. It keeps rows
// of the application's database, called states, in Redis.
//
// Beside each state Redis keeps a guard, a random word, and a list of the changes that are under way. A
// state is valid only under the guard that it was loaded under.
//
//   - A read (engine_read.go) gets the guard, or creates it. If it loads the state, it stores that under this
//     guard, unless a change is listed.
//   - A change (engine_change.go) lists itself and deletes the guard before its commit. After the commit it
//     deletes the guard again, and then leaves the list.
//   - An invalidation deletes the guard.
//
// So nothing that was loaded before a commit is used after it, and since every read asks Redis for the
// guard, this applies everywhere at once.
//
// Not for checking options and ids: package redisstate does that.
package statecache
