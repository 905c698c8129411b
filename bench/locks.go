//go:build unix

package main

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
)

// lockTTL is the TTL of locks on both sides.
const lockTTL = 30 * time.Second

// lockNames is the number of resources that each side locks in turn.
const lockNames = 100

// lockRows measure how long it takes to acquire and release a lock without contention.
func lockRows() []harness.Row {
	return []harness.Row{
		{
			Key: "lock_1_vs_redislock", Target: harness.AtMost(1.5),
			How: "lease with fence and renewal, 1 master; redislock",
			Run: locks{masters: 1, peer: withRedislock}.run,
		},
		{
			Key: "lock_3_vs_redsync", Target: harness.AtMost(1),
			How: "the same on 3 masters; redsync",
			Run: locks{masters: 3, peer: withRedsync}.run,
		},
		{
			Key: "limit_vs_lock", Target: harness.AtMost(1.5),
			How: "a permit of a limit of 20 that nobody else uses; a lock",
			Run: limitVsLock,
		},
	}
}

// locks compares a locking.Manager with another lock library, the peer, on the same Redis servers.
type locks struct {
	masters int
	server  []redistest.Option
	peer    func([]redis.UniversalClient) lockAndRelease
}

// lockAndRelease acquires the lock of a resource and releases it.
type lockAndRelease func(ctx context.Context, resource string) error

// lockPlan is the plan of all rows of locks.
var lockPlan = harness.Plan{Slices: 20, Samples: 40}

func (l locks) run(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	var clients []redis.UniversalClient
	for range l.masters {
		_, client, err := env.Redis(ctx, redisstate.DefaultPoolSize, l.server...)
		if err != nil {
			return harness.Outcome{}, err
		}
		clients = append(clients, client)
	}
	manager, err := newLockManager(ctx, env, clients...)
	if err != nil {
		return harness.Outcome{}, err
	}
	ours, theirs := withManager(manager), l.peer(clients)
	rounds, err := lockPlan.Compare(ctx, env,
		func(ctx context.Context, n int) error { return ours(ctx, "ours"+strconv.Itoa(n%lockNames)) },
		func(ctx context.Context, n int) error { return theirs(ctx, "theirs"+strconv.Itoa(n%lockNames)) })
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Latency(rounds), nil
}

func limitVsLock(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	const permits = 20
	_, client, err := env.Redis(ctx, redisstate.DefaultPoolSize)
	if err != nil {
		return harness.Outcome{}, err
	}
	manager, err := newLockManager(ctx, env, client)
	if err != nil {
		return harness.Outcome{}, err
	}
	permit, lock := withManager(manager, locking.WithPlaces(permits)), withManager(manager)
	rounds, err := lockPlan.Compare(ctx, env,
		func(ctx context.Context, _ int) error { return permit(ctx, "limit") },
		func(ctx context.Context, _ int) error { return lock(ctx, "lock") })
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Latency(rounds), nil
}

func newLockManager(ctx context.Context, env *harness.Env, clients ...redis.UniversalClient) (*locking.Manager, error) {
	manager, err := locking.NewQuorum(clients, locking.Options{
		Namespace:  "temporal-redis",
		TTL:        lockTTL,
		Quarantine: -1, // grant locks immediately: new servers cannot have lost any locks in a restart
		Logger:     slog.New(slog.DiscardHandler),
		Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		return nil, err
	}
	env.Cleanup(func() error { return manager.Close(context.WithoutCancel(ctx)) })
	return manager, nil
}

func withManager(manager *locking.Manager, opts ...locking.Option) lockAndRelease {
	return func(ctx context.Context, resource string) error {
		lease, err := manager.Acquire(ctx, resource, opts...)
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	}
}

func withRedislock(clients []redis.UniversalClient) lockAndRelease {
	locks := redislock.New(clients[0])
	return func(ctx context.Context, resource string) error {
		l, err := locks.Obtain(ctx, resource, lockTTL, nil)
		if err != nil {
			return err
		}
		return l.Release(ctx)
	}
}

func withRedsync(clients []redis.UniversalClient) lockAndRelease {
	var pools []redsyncredis.Pool
	for _, client := range clients {
		pools = append(pools, goredis.NewPool(client))
	}
	locks := redsync.New(pools...)
	return func(ctx context.Context, resource string) error {
		m := locks.NewMutex(resource, redsync.WithExpiry(lockTTL))
		if err := m.LockContext(ctx); err != nil {
			return err
		}
		unlocked, err := m.UnlockContext(ctx)
		if !unlocked || err != nil {
			return fmt.Errorf("redsync: unlocked %v: %w", unlocked, err)
		}
		return nil
	}
}
