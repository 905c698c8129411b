package health

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// masters finds out which masters of a Cluster are unusable while its state is not Up. It writes to a master twice a
// second, but only for as long as callers ask about that master. It is safe for concurrent use.
//
// The writes go through the monitored client. The probes' own client would not do: it reconnects after a failure, and can
// then fail on a healthy master whose open connections work.
type masters struct {
	cluster *redis.ClusterClient
	key     *writtenKey
	isUp    func() bool
	watched sync.Map // has a *watchedMaster for the *redis.Client of a master
}

type watchedMaster struct {
	askedAt  atomic.Pointer[time.Time]
	failures atomic.Int32 // of consecutive writes
}

// watchFor is how long a master is watched after the last call of isDown. A waiting activity calls that about once a second.
const watchFor = 3 * time.Second

// isDown implements Monitor.MasterIsDown. The writes end when ctx is done.
func (ms *masters) isDown(ctx context.Context, key string) bool {
	if ms.isUp() {
		return false
	}
	noIO, cancel := context.WithCancel(ctx) // a client without a slot map would load one
	cancel()
	client, err := ms.cluster.MasterForKey(noIO, key)
	if err != nil {
		// A client that reads CLUSTER SHARDS does not return a master that the Cluster reports as failed. This error also
		// makes the client reload its slot map, so it notices when the master is back.
		return errors.Is(err, redis.ErrClusterTopologyUnhealthy)
	}
	found, isWatched := ms.watched.LoadOrStore(client, new(watchedMaster))
	master, _ := found.(*watchedMaster)
	master.askedAt.Store(new(time.Now()))
	if !isWatched {
		go ms.watch(ctx, client, master)
	}
	return master.failures.Load() >= confirmations
}

func (ms *masters) watch(ctx context.Context, client *redis.Client, master *watchedMaster) {
	defer ms.watched.Delete(client)
	for ctx.Err() == nil && time.Since(*master.askedAt.Load()) < watchFor {
		write, cancel := context.WithTimeout(context.WithValue(ctx, probeKey{}, true), probeTimeout)
		err := ms.key.writeTo(write, ms.cluster, client)
		cancel()
		if err == nil {
			master.failures.Store(0)
		} else {
			master.failures.Add(1)
		}
		backoff.Sleep(ctx, backoff.Jitter(slowEvery))
	}
}
