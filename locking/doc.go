// Package locking provides leases. A lease is the exclusive right to a resource,
// named by a string. It is renewed in the background until its holder releases or
// loses it. Leases are stored on one Redis master, or on a majority of several
// independent ones (Redlock), version 7.0 or newer. A limit of n is n such locks,
// its places, of which Acquire takes any one (WithPlaces).
//
//	manager, err := locking.New(client, locking.Options{}) // NewQuorum for several masters
//	lease, err := manager.Acquire(ctx, "default/order-17")
//	if err != nil { ... }                    // ErrNotAcquired, ErrUnavailable
//	defer lease.Release(ctx)
//	ctx, cancel := lease.Bind(ctx)           // ends when the lease does
//	defer cancel()
//	err = write(ctx, lease.Fence(), ...)     // the store refuses fences below its highest one
//
// # States
//
//	            renewal confirmed
//	             (every 10 s)
//	              +-------+
//	              v       |
//	Acquire --> HELD -----+--- Release -------> RELEASED   Context: context.Canceled
//	              |
//	              +-- its validity ends (expired, suspended, deadline)
//	              +-- Redis no longer has it (gone)
//	              +-- Manager.Close (closed)
//	              |
//	              v
//	            LOST                                       Context: ErrLost
//
// RELEASED and LOST are final.
//
// # Promises
//
//   - One holder: no two leases of a resource are valid at the same time, as long as no
//     master loses a lease that it granted, and the clocks of holder and masters drift
//     apart by no more than TTL/50 + 10 ms within one TTL. With several masters, a
//     restart that loses leases is harmless. So a limit of n has at most n valid leases.
//   - The holder knows first: a lease that cannot be renewed ends by itself, before Redis
//     gives the resource to another.
//   - Fences rise: a lease requested after another was granted has the higher fence, even
//     if Redis is flushed, restarts empty or fails over. So a store can refuse writes of an
//     old holder: it remembers the highest fence and refuses lower ones. This works once the
//     new holder has sent its fence, so send it before reading the data to change.
//
// An operator's Manager.ForceRelease sets the first two aside for one lease.
//
// The third promise relies on the clocks of the masters. Fences can start lower if a counter is lost and the clock
// is set back, or if several masters lose theirs within 0.1 s after a grant; Manager.Raise repairs that.
//
// # How it works
//
// Each master keeps the lock with bsm/redislock, under a random token. A lease is requested from all
// masters at once and granted if a majority agrees before TTL less the drift has passed since the
// request. Each master keeps the token for the full TTL, counted from when the request arrived, which is
// later; so it outlasts the lease. Two majorities share a master, and that master refuses the second token.
// Renewals work in the same way: only a majority of masters that had the token without interruption extends
// the lease. The other masters then get the token again, and count from the next renewal on.
//
// The holder measures time with the monotonic and with the wall clock, and uses the longer time:
// the monotonic clock stops while the machine is suspended, and the wall clock may be set.
//
// A master that restarts without its data could vote twice. So it has no vote until every lease that it
// may have lost has ended (Options.Quarantine). A restart breaks all connections, so INFO tells the uptime
// after each new one.
//
// Each master also has a counter and a copy of the last lock. A script (grant.lua) travels in the pipeline of
// redislock's request. After a grant, it raises the counter to the clock in microseconds, or by one if it is
// ahead. The fence is the highest number of the majority, and a majority has to store it before Acquire returns
// the lease; so a later majority gets a higher one. A lost counter starts again at the clock, which has moved on
// by more than the number of requests. So fences have gaps. Lease.Follows compares the copies, to find out
// whether another holder had the resource between two leases.
//
// A master may execute a request long after it has timed out. So what a failed request may have got is released,
// and a release is repeated until the master confirms it.
//
// Waiters of one Manager form a queue for each resource, and only the first requests the lock. If another
// process has it, the waiter blocks for up to a second in BZPOPMIN on one master, which the name of the
// resource selects. A release wakes the process that has waited longest. A Manager waits for up to 64 resources
// at a time in this way. For further ones, and where an ACL forbids BZPOPMIN, it polls about every 0.1 s.
//
// A request for a limit tries a random place. If that is taken, the script names free ones, and the next request
// takes one of them. The wake-up of a release names its place. A woken waiter that others pass over reserves the
// places until it has one, so that nobody starves.
//
// A limit that was lowered still has holders on its higher places. With WithHighestPlace, the script counts them
// too, and takes back a grant that would exceed the new number.
//
// acquire.go has these steps from top to bottom. lock.go says what they ask of the masters, and redlock.go how
// a majority answers. ttl.go says how long a lock lives.
//
// # Not for
//
//   - A resource that cannot check a fence and cannot stand two writers for a moment. No
//     lease helps there: a holder may be suspended between checking its lease and writing.
//   - Frequent short locks inside one process: use sync.Mutex.
//   - Re-entrance: a second Acquire waits for the first lease, or returns ErrReentrant if
//     its context carries that lease.
//   - Shared locks, and rates: a limit bounds how many run at once, not how many in a second.
//   - Several resources at once by Acquire: use AcquireAll, which cannot deadlock.
//   - Secret names: every user of Redis can see them.
package locking
