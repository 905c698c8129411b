package erasure

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/childid"
	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/redisstate"
)

// What a report counts.
const (
	kindConfigs   = "configs"
	kindMetadata  = "metadata"
	kindStates    = "keys of cached states"
	kindLocks     = "keys of locks and limits"
	kindOverrides = "overrides of limits"
	kindListed    = "entries in the lists of workflows"
	kindIndexes   = "indexes and records"
	kindSessions  = "sessions"
	kindEvents    = "event logs"
)

// deletion has the keys of one DEL. If there are several, they share a slot.
type deletion []string

// remove deletes everything, and last what a second run would need to find the rest.
func (e *erasure) remove(ctx context.Context, found *inventory, t *tenant, saved []redisstate.Key) error {
	byFamily := make(map[string][]deletion)
	configs := saved
	for key, k := range found.keys {
		switch {
		case !t.owns(k.Name):
		case k.Family == "config" && (k.Part == "" || envelope.ValidSum(k.Part)):
			configs = append(configs, redisstate.Key{ID: k.Name, Digest: redisstate.Digest(k.Part)})
		default:
			byFamily[k.Family] = append(byFamily[k.Family], deletion{key})
		}
	}

	steps := []func() error{
		func() error { return e.removeConfigs(ctx, configs) },
		func() error { return e.del(ctx, e.Redis, kindMetadata, byFamily["metadata"]) },
		func() error { return e.del(ctx, e.Redis, kindStates, byFamily["state"]) },
		func() error { return e.del(ctx, e.Redis, kindLocks, byFamily["lock"]) },
		func() error { return e.removeFromLockMasters(ctx, found, t) },
		func() error { return e.removeOverrides(ctx, t) },
		func() error { return e.removeFromLists(ctx, t) },
		func() error {
			return e.del(ctx, e.Redis, kindIndexes, slices.Concat(byFamily["index"], byFamily["uses"]))
		},
		func() error { return e.removeWorkflows(ctx, found, t) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// removeConfigs uses the store, so that this process forgets them too.
func (e *erasure) removeConfigs(ctx context.Context, configs []redisstate.Key) error {
	return inBatches(e, kindConfigs, configs, func(part []redisstate.Key) error {
		_, err := e.Store.Delete(ctx, part...)
		return err
	})
}

func (e *erasure) removeFromLockMasters(ctx context.Context, found *inventory, t *tenant) error {
	for i, master := range e.LockMasters {
		var locks []deletion
		for key, k := range found.locks[i] {
			if k.Family == "lock" && t.owns(k.Name) {
				locks = append(locks, deletion{key})
			}
		}
		if err := e.del(ctx, master, kindLocks, locks); err != nil {
			return err
		}
	}
	return nil
}

func (e *erasure) removeOverrides(ctx context.Context, t *tenant) error {
	admin := limitadmin.NewAdmin(e.Redis, e.Space)
	all, err := admin.List(ctx)
	if err != nil {
		return err
	}
	overridden := slices.DeleteFunc(all, func(l limitadmin.Status) bool {
		return !t.owns(l.Name) || l.Concurrency == nil && l.TokensPerMinute == nil && l.Pause == nil
	})
	return inBatches(e, kindOverrides, overridden, func(part []limitadmin.Status) error {
		for _, limit := range part {
			if _, err := admin.Reset(ctx, limit.ID); err != nil {
				return err
			}
		}
		return nil
	})
}

func (e *erasure) removeFromLists(ctx context.Context, t *tenant) error {
	for _, key := range []string{e.Space.Active(), e.Space.Ended(), e.Space.Failed()} {
		owned := make(map[string]bool) // ZSCAN may repeat a member
		replies := e.Redis.ZScan(ctx, key, 0, "", maxBatch).Iterator()
		isMember := true
		for reply := range replies.Vals(ctx) {
			if isMember && (t.owns(reply) || t.eventIDs[reply]) {
				owned[reply] = true
			}
			isMember = !isMember // each member is followed by its score
		}
		err := replies.Err()
		if err == nil {
			err = inBatches(e, kindListed, slices.Collect(maps.Keys(owned)), func(part []string) error { return e.Redis.ZRem(ctx, key, part).Err() })
		}
		if err != nil {
			return wrap(ctx, "delete "+kindListed, err)
		}
	}
	return nil
}

// removeWorkflows deletes sessions and events, those of the youngest generation first.
func (e *erasure) removeWorkflows(ctx context.Context, found *inventory, t *tenant) error {
	type log struct{ channelPrefix, id string }
	sessions, logs := make(map[string]int), make(map[log]int) // with their depths
	deepest := 0
	for _, w := range t.workflows {
		deepest = max(deepest, w.depth)
		for _, channelPrefix := range w.logs {
			logs[log{channelPrefix, w.eventsID}] = w.depth
		}
		for _, runID := range w.runIDs {
			if key := e.Space.Session(redisstate.ExecutionID(w.id, runID)); found.hashed[key] {
				sessions[key] = w.depth
			}
		}
	}
	for key, k := range found.keys {
		depth := 0
		if w := cmp.Or(t.workflows[k.Name], t.workflows[childid.Leading(k.Name)]); w != nil {
			depth = w.depth
		}
		if k.Family == "session" && t.owns(k.Name) {
			sessions[key] = depth
		} else if k.Family == "events" && t.owns(k.Name) { // includes logs that are damaged, or have only a stream
			logs[log{k.Part, k.Name}] = depth
		}
	}

	ofSessions, ofLogs := make([][]deletion, deepest+1), make([][]deletion, deepest+1)
	for key, depth := range sessions {
		ofSessions[depth] = append(ofSessions[depth], deletion{key})
	}
	for l, depth := range logs {
		if space, err := keys.NewSpace(e.Space.Namespace(), l.channelPrefix); err == nil {
			ofLogs[depth] = append(ofLogs[depth], space.Events(l.id).All())
		}
	}
	for depth := deepest; depth >= 0; depth-- {
		if err := e.del(ctx, e.Redis, kindSessions, ofSessions[depth]); err != nil {
			return err
		}
		if err := e.del(ctx, e.Redis, kindEvents, ofLogs[depth]); err != nil {
			return err
		}
	}
	return nil
}

func (e *erasure) del(ctx context.Context, client redis.UniversalClient, kind string, all []deletion) error {
	return wrap(ctx, "delete "+kind, inBatches(e, kind, all, func(part []deletion) error {
		return batch.Send(ctx, client.Pipelined, func(p redis.Pipeliner) {
			for _, names := range part {
				p.Del(ctx, names...)
			}
		})
	}))
}

// inBatches removes items and counts them. A dry run only counts. All deletions go through this function.
func inBatches[T any](e *erasure, kind string, items []T, remove func(part []T) error) error {
	for part := range slices.Chunk(items, maxBatch) {
		if !e.DryRun {
			if err := remove(part); err != nil {
				return err
			}
			e.advance(0, len(part))
		}
		e.report.Deleted[kind] += len(part)
	}
	return nil
}
