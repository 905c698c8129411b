package redisstate

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
)

// A workflow has two indexes: one lists the ids of its configs, the other their previous versions, as
// "<digest> <id>". Both are sorted sets. A score is the time when the member expires, in microseconds
// since 1970, by the clock of the process that wrote it.
//
// An index may also list configs that are gone or belong to another workflow by now, so readers
// check the header of each config. Scores only serve to remove members long after their expiry.

const (
	// trimAfter is how long after its expiry a later write removes a member. Without that, the index of a
	// workflow that never ends would grow for ever.
	trimAfter = time.Hour
	// trimEvery is the least time between two trims by the same store. The writes in between save a command,
	// and an index that gets many writes still gets many trims.
	trimEvery = 100 * time.Millisecond
)

// addToIndex queues commands that list a config for at least this life. A key with a digest is a previous version.
func (s *Store) addToIndex(ctx context.Context, p redis.Pipeliner, workflow string, at Key, life time.Duration) {
	if workflow == "" {
		return
	}
	now := s.now()
	var index, member string
	var trim bool
	if at.Digest == "" {
		index = s.space.WorkflowIndex(workflow)
		member = at.ID
		trim = s.takeTurnToTrim(now)
	} else {
		index = s.space.WorkflowPreviousIndex(workflow)
		member = string(at.Digest) + " " + at.ID
		trim = true // such writes are rare
	}

	if trim {
		longExpired := now.Add(-trimAfter).UnixMicro()
		p.ZRemRangeByScore(ctx, index, "-inf", strconv.FormatInt(longExpired, 10))
	}
	expiry := now.UnixMicro() + life.Microseconds()
	p.Do(ctx, "zadd", index, "gt", expiry, member)
	batch.Lengthen(ctx, p, index, life)
}

// takeTurnToTrim reports whether a write at this time is one that trims its index.
func (s *Store) takeTurnToTrim(now time.Time) bool {
	last := time.UnixMicro(s.trimmedAt.Load())
	if now.Sub(last).Abs() < trimEvery { // Abs, since the clock may be set back
		return false
	}
	s.trimmedAt.Store(now.UnixMicro())
	return true
}

// configsOf returns the current configs of a workflow, and its previous versions. They include those
// that this release cannot read, for which Get returns the reason.
func (s *Store) configsOf(ctx context.Context, op operation, workflow string) (current, previous []header, err error) {
	if err := checkID("workflow id", workflow); err != nil {
		return nil, nil, op.fail(err)
	}
	listed, err := s.readIndexes(ctx, op, workflow)
	if err != nil {
		return nil, nil, err
	}
	headers, err := s.readHeaders(ctx, op, listed)
	if err != nil {
		return nil, nil, err
	}

	for _, h := range headers {
		if moved := h.readable() && h.workflow != workflow; moved {
			continue
		}
		if h.at.Digest == "" {
			current = append(current, h)
		} else {
			previous = append(previous, h)
		}
	}
	return current, previous, nil
}

// readIndexes returns what the two indexes of a workflow list.
func (s *Store) readIndexes(ctx context.Context, op operation, workflow string) ([]Key, error) {
	var ids, versions *redis.StringSliceCmd
	err := s.pipeline(ctx, op, func(p redis.Pipeliner) {
		all := &redis.ZRangeBy{Min: "-inf", Max: "+inf"} // the ACL rules of released versions lack ZRANGE
		ids = p.ZRangeByScore(ctx, s.space.WorkflowIndex(workflow), all)
		versions = p.ZRangeByScore(ctx, s.space.WorkflowPreviousIndex(workflow), all)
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
