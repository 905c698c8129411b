package locking

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
)

// Held describes a lock in Redis, or a held permit of a limit.
type Held struct {
	// Resource is its name.
	Resource string
	// Holder is Options.Holder of the process that holds it; empty for locks of other programs. It is "workflow" if
	// RunID is set.
	Holder string
	// Age is the time since it was granted: the clock of this machine minus that of the holder.
	Age time.Duration
	// TTL is the time until it expires unless it is renewed.
	TTL time.Duration
	// Fence is the lease's fencing token. It may be higher after Manager.Raise, and while a process of version
	// 0.3.0 or older waits.
	Fence uint64
	// Waiters is the number of Acquire calls that wait for the lock, or for any permit of the limit. It may be a
	// second old. Processes that poll are not counted, and one of version 0.3.0 or older counts once. It is -1 if
	// Redis denies CLIENT LIST.
	Waiters int
	// Masters is the number of masters that have the lock, Of the number of all masters. Fewer
	// than a majority means that the lease is being acquired, released or lost.
	Masters int
	Of      int
	// Owner is what the holder passed to WithOwner.
	Owner Owner
	// RunID is the run of the workflow that holds it through RunLocked or RunLimited; empty for a lease.
	RunID string
	// Place is the number of the permit, and Places is what its holder passed to WithPlaces. Both are 0 for a lock.
	Place  int
	Places int
	// HighestPlace is what the holder passed to WithHighestPlace. It is 0 for a worker of version 0.4.0, which
	// ignores an operator's overrides.
	HighestPlace int
	// TaskQueue reports that Resource is a task queue, and that this is a permit of its limit (see ForTaskQueue).
	TaskQueue bool

	token string // for ForceRelease
}

// scanCount is the COUNT of SCAN: about how many keys Redis examines per reply.
const scanCount = 1000

// rank sorts the permits of task queues after the rest.
func (h Held) rank() int {
	if h.TaskQueue {
		return 1
	}
	return 0
}

// listing collects the locks on all servers.
type listing struct {
	space keys.Space

	mu             sync.Mutex // all servers are queried concurrently
	locks          map[lockName][]storedLock
	waiters        map[string]int // by waiterName
	waitersUnknown bool
}

// lockName identifies a lock, or a permit of a limit if its number is above 0.
type lockName struct {
	resource  string
	permit    int
	taskQueue bool
}

func (n lockName) keys(space keys.Space) lockKeys {
	return keysOf(spaceOf(space, n.taskQueue), n.resource, n.permit)
}

// storedLock is what one master stores for a lock.
type storedLock struct {
	token   string
	holder  holder
	ttl     time.Duration
	counter uint64 // of fencing tokens
}

// addLocks adds the locks and permits of one server.
func (l *listing) addLocks(ctx context.Context, server redis.UniversalClient) error {
	names, err := l.scanNames(ctx, server)
	if err != nil {
		return err
	}
	for name := range names {
		if err := l.addLock(ctx, server, name); err != nil {
			return err
		}
	}
	return nil
}

// scanNames returns the names of the locks and permits of one server. It returns a set, because SCAN may return a
// key twice.
func (l *listing) scanNames(ctx context.Context, server redis.UniversalClient) (map[lockName]bool, error) {
	names := make(map[lockName]bool)
	for _, pattern := range []string{l.space.LockPattern(), l.space.PlacePattern(), l.space.TaskQueues().PlacePattern()} {
		scan := server.Scan(ctx, 0, pattern, scanCount).Iterator()
		for scan.Next(ctx) {
			if name, ok := l.nameOf(scan.Val()); ok {
				names[name] = true
			}
		}
		if err := scan.Err(); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// nameOf returns the name in the key of a lock or a permit.
func (l *listing) nameOf(key string) (lockName, bool) {
	if resource, ok := l.space.LockResource(key); ok {
		return lockName{resource: resource}, true
	}
	if queue, permit, ok := l.space.TaskQueues().PlaceOf(key); ok {
		return lockName{resource: queue, permit: permit, taskQueue: true}, true
	}
	resource, permit, ok := l.space.PlaceOf(key)
	return lockName{resource: resource, permit: permit}, ok
}

func (l *listing) addLock(ctx context.Context, server redis.UniversalClient, name lockName) error {
	k := name.keys(l.space)
	pipe := server.Pipeline()
	value := pipe.Get(ctx, k.lock)
	ttl := pipe.PTTL(ctx, k.lock)
	counter := pipe.ZScore(ctx, k.fence, fenceMember)
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	if value.Val() == "" {
		return nil // released or expired since the scan
	}
	stored := storedLock{ttl: ttl.Val(), counter: uint64(counter.Val())}
	stored.token, stored.holder = parseLock(value.Val())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locks[name] = append(l.locks[name], stored)
	return nil
}

// blockedWaiter matches a connection that waits for a release, in CLIENT LIST. See waiter.connectionName.
var blockedWaiter = regexp.MustCompile(` name=(` + waiterPrefix + `[^\s*]+)\*?(\d*) .* flags=b`)

func (l *listing) addWaiters(ctx context.Context, server redis.UniversalClient) {
	clients, err := server.ClientList(ctx).Result()
	l.mu.Lock()
	defer l.mu.Unlock()
	masterIsDown := errors.Is(wrap("locking: list", err), ErrUnavailable) // then no waiter blocks on it
	if err != nil && !masterIsDown {
		l.waitersUnknown = true
	}
	for _, match := range blockedWaiter.FindAllStringSubmatch(clients, -1) {
		name := match[1]
		inProcess, _ := strconv.Atoi(match[2]) // 0 if the name has no number
		l.waiters[name] += max(inProcess, 1)
	}
}

// describe returns what most masters report about a lock.
func (l *listing) describe(name lockName) Held {
	copies := withCommonestToken(l.locks[name])
	held := Held{Resource: name.resource, Place: name.permit, Masters: len(copies), Fence: fenceOf(copies), Waiters: l.waitersFor(name)}

	var by holder
	for _, stored := range copies {
		by = older(by, stored.holder)
		held.TTL = max(held.TTL, stored.ttl)
	}
	held.Holder = by.By
	held.Owner = by.owner()
	if by.Hold != nil {
		held.RunID = by.Hold.RunID
	}
	held.Places = by.Places
	held.HighestPlace = by.Highest
	held.TaskQueue = name.taskQueue
	held.token = copies[0].token
	if since := by.since(); !since.IsZero() {
		held.Age = max(time.Since(since), 0)
	}
	return held
}

// waitersFor returns Held.Waiters.
func (l *listing) waitersFor(name lockName) int {
	if l.waitersUnknown {
		return -1
	}
	queue := name.keys(l.space).queue
	return l.waiters[waiterName(queue)]
}

// withCommonestToken returns the copies of a lock that have the token of most masters.
func withCommonestToken(copies []storedLock) []storedLock {
	var tokens []string
	for _, stored := range copies {
		tokens = append(tokens, stored.token)
	}
	token := mostCommon(tokens)
	return slices.DeleteFunc(slices.Clone(copies), func(stored storedLock) bool { return stored.token != token })
}

// fenceOf returns the fencing token of a lease. A master that got the lock after a renewal stores the token with
// the holder. Without such a master, no counter has changed since the grant, when a majority stored the token.
func fenceOf(copies []storedLock) uint64 {
	var counters []uint64
	for _, stored := range copies {
		if stored.holder.Fence > 0 {
			return stored.holder.Fence
		}
		counters = append(counters, stored.counter)
	}
	return mostCommon(counters)
}

// mostCommon returns the value that occurs most often, and of several such values the highest.
func mostCommon[T cmp.Ordered](values []T) T {
	times := make(map[T]int)
	for _, value := range values {
		times[value]++
	}
	return slices.MaxFunc(values, func(a, b T) int { return cmp.Or(cmp.Compare(times[a], times[b]), cmp.Compare(a, b)) })
}
