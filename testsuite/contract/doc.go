// Package contract tests the promises of [redisstate.ConfigStore], [locking.LockManager] and
// [notifier.Publisher] with [notifier.Subscriber] on any implementation: this module's own, on an embedded
// Redis and on redis-server, or your own store or publisher. Only this module can create leases and subscriptions, so a
// lock manager or subscriber of yours has to wrap one of this module. To test code that takes a lock, use a plugin with
// the URL embedded:// instead.
//
//	func TestMyRedis(t *testing.T) {
//		contract.LockManager(t, func(tb testing.TB) contract.LockManagerBackend {
//			return contract.LockManagerOnRedis(tb, connect) // connect returns a client of your Redis
//		})
//	}
//
// The suites include [ConfigStore], [LockManager], [PubSub], [Sessions] and [Counters].
// Each suite takes a function that opens a fresh backend. Its tests run in parallel, each on a
// backend of its own, and wait for events rather than for time. A suite that passes shows that
// the interface is implemented correctly. Test separately how a backend handles crashed servers
// and network partitions.
//
// To run all suites on your Redis without writing a test, use `make contract` in a clone (docs/managed-redis.md).
//
// Use the package only in tests, since it imports testing.
package contract
