package redisstate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
)

// workflowIndex maintains the indexes by which the configs of a workflow are found.
//
// A workflow has two indexes: one lists the ids of its configs, the other their previous versions,
// as "<digest> <id>". Both are sorted sets. A score is the time when the member expires, in Unix
// microseconds, by the clock of the process that wrote it.
//
// A config id with previous versions has a third index, which lists their digests for Delete.
//
// An index may also list configs that are gone or now belong to another workflow, so readers check
// the header of each config. Scores are used only to remove members long after their expiry.
type workflowIndex struct {
	*backend
	now       func() time.Time // the clock from which scores are computed
	trimmedAt atomic.Int64     // when a write last trimmed an index, in Unix microseconds
}

const (
	// trimAfter is how long after its expiry a later write removes a member. Without that, the
	// index of a workflow that never ends would grow forever.
	trimAfter = time.Hour
	// trimEvery is the minimum time between two trims by the same store. The writes in between save
	// a command, and an index that gets many writes still gets many trims.
	trimEvery = 100 * time.Millisecond
)

// add queues commands that keep a config listed for at least ttl. A key with a digest is a previous version.
func (x *workflowIndex) add(ctx context.Context, p redis.Pipeliner, workflow string, at Key, ttl time.Duration) {
	const ofPrevious = true
	switch {
	case at.Digest != "":
		x.addMember(ctx, p, x.space.ConfigVersions(at.ID), string(at.Digest), ttl, ofPrevious)
		if workflow != "" {
			x.addMember(ctx, p, x.space.WorkflowPreviousIndex(workflow), string(at.Digest)+" "+at.ID, ttl, ofPrevious)
		}
	case workflow != "":
		x.addMember(ctx, p, x.space.WorkflowIndex(workflow), at.ID, ttl, !ofPrevious)
	}
}

func (x *workflowIndex) addMember(ctx context.Context, p redis.Pipeliner, index, member string, ttl time.Duration, ofPrevious bool) {
	now := x.now()
	if ofPrevious || x.claimTrim(now) { // previous versions are rarely written, so each write can afford a trim
		longExpired := now.Add(-trimAfter).UnixMicro()
		p.ZRemRangeByScore(ctx, index, "-inf", strconv.FormatInt(longExpired, 10))
	}
	expiry := now.UnixMicro() + ttl.Microseconds()
	// An overwrite usually creates the indexes of previous versions. A transaction keeps a broken connection from leaving
	// them without a TTL. A pipeline of a Cluster cannot contain one; there, such an index gets its TTL with its next write.
	_, isSingleServer := x.client.(*redis.Client)
	if ofPrevious && isSingleServer {
		p.Do(ctx, "multi")
		p.Do(ctx, "zadd", index, "gt", expiry, member)
		p.Do(ctx, "pexpire", index, ttl.Milliseconds(), "nx")
		p.Do(ctx, "exec")
		extendKey(ctx, p, index, ttl) // outside the transaction, which a full Redis rejects
		return
	}
	p.Do(ctx, "zadd", index, "gt", expiry, member)
	batch.Lengthen(ctx, p, index, ttl)
}

// claimTrim reports whether this write should trim its index, and if so records the time.
func (x *workflowIndex) claimTrim(now time.Time) bool {
	last := time.UnixMicro(x.trimmedAt.Load())
	if now.Sub(last).Abs() < trimEvery { // Abs, since the clock may be set back
		return false
	}
	x.trimmedAt.Store(now.UnixMicro())
	return true
}

// list returns the members of a workflow's two indexes.
func (x *workflowIndex) list(ctx context.Context, op operation, workflow string) ([]Key, error) {
	var ids, versions *redis.StringSliceCmd
	err := x.pipeline(ctx, op, func(p redis.Pipeliner) {
		// Use ZRANGEBYSCORE, because the ACL rules that were published for earlier versions do not allow ZRANGE.
		all := &redis.ZRangeBy{Min: "-inf", Max: "+inf"}
		ids = p.ZRangeByScore(ctx, x.space.WorkflowIndex(workflow), all)
		versions = p.ZRangeByScore(ctx, x.space.WorkflowPreviousIndex(workflow), all)
	})
	if err != nil {
		return nil, err
	}

	var listed []Key
	for _, id := range ids.Val() {
		listed = append(listed, ID(id))
	}
	for _, member := range versions.Val() {
		digest, id, _ := strings.Cut(member, " ")
		listed = append(listed, Key{ID: id, Digest: Digest(digest)})
	}
	return listed, nil
}

// versionsOf returns the listed previous versions of the keys without a digest. Releases up to 1.0 list a version only
// in the index of its workflow, so it also reads those of the workflows that the found configs name.
func (x *workflowIndex) versionsOf(ctx context.Context, keys []Key, found []header) (versions []Key, _ error) {
	ids, indexes := make(map[string]bool), make(map[string]string) // an index of versions has an id; that of a workflow has ""
	for _, key := range keys {
		if key.Digest == "" {
			ids[key.ID], indexes[x.space.ConfigVersions(key.ID)] = true, key.ID
		}
	}
	for _, h := range found {
		if h.workflow != "" && ids[h.at.ID] {
			indexes[x.space.WorkflowPreviousIndex(h.workflow)] = ""
		}
	}

	for part := range slices.Chunk(slices.Collect(maps.Keys(indexes)), maxBatch) {
		members := make([]*redis.StringSliceCmd, len(part))
		err := x.pipeline(ctx, opDelete, func(p redis.Pipeliner) {
			for i, index := range part {
				members[i] = p.ZRangeByScore(ctx, index, &redis.ZRangeBy{Min: "-inf", Max: "+inf"})
			}
		})
		if err != nil {
			return nil, err
		}
		for i, index := range part {
			for _, member := range members[i].Val() {
				digest, id, _ := strings.Cut(member, " ")
				id = cmp.Or(indexes[index], id)
				if ids[id] {
					versions = append(versions, Key{ID: id, Digest: Digest(digest)})
				}
			}
		}
	}
	return versions, nil
}

// unlistVersions removes deleted previous versions from the indexes of their ids.
func (x *workflowIndex) unlistVersions(ctx context.Context, deleted []header) error {
	return x.pipeline(ctx, opDelete, func(p redis.Pipeliner) {
		for _, h := range deleted {
			if h.at.Digest != "" {
				p.ZRem(ctx, x.space.ConfigVersions(h.at.ID), string(h.at.Digest))
			}
		}
	})
}
