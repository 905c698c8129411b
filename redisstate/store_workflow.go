package redisstate

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/keys"
)

// A workflow has two indexes: one lists the ids of its configs, the other their previous versions, as
// "<digest> <id>". Both are sorted sets. A score is the time when the member expires, in microseconds
// since 1970, by the clock of the process that wrote it.
//
// An index may also list configs that are gone or belong to another workflow by now, so readers
// check the header of each config. Scores only serve to remove members long after their expiry.

// trimAfter is how long after its expiry a member leaves the index, by a later write.
// Otherwise the index of a workflow that never ends would grow for ever.
const trimAfter = time.Hour

// trimEvery is the least time between two trims by the same store. Each index gets its share of the trims,
// by its share of the writes, and the other writes save a command.
const trimEvery = 100 * time.Millisecond

// takeTurnToTrim reports whether a write at this time is one that trims its index.
func (s *Store) takeTurnToTrim(now time.Time) bool {
	if now.Sub(time.UnixMicro(s.trimmedAt.Load())).Abs() < trimEvery {
		return false
	}
	s.trimmedAt.Store(now.UnixMicro())
	return true
}

// score returns the score of a member that expires at this time.
func score(at time.Time) string { return strconv.FormatInt(at.UnixMicro(), 10) }

// list queues commands that list a config for at least its life. A key with a digest is a previous version.
func (s *Store) list(ctx context.Context, p redis.Pipeliner, workflow string, at Key, life time.Duration) {
	if workflow == "" {
		return
	}
	index, member := s.space.WorkflowIndex(workflow), at.ID
	if at.Digest != "" {
		index, member = s.space.WorkflowPreviousIndex(workflow), string(at.Digest)+" "+at.ID
	}
	now := s.now()
	if at.Digest != "" || s.takeTurnToTrim(now) {
		p.ZRemRangeByScore(ctx, index, "-inf", score(now.Add(-trimAfter)))
	}
	p.Do(ctx, "zadd", index, "gt", now.UnixMicro()+life.Microseconds(), member)
	batch.Lengthen(ctx, p, index, life)
}

// ofWorkflow returns the configs of a workflow, the current ones first, and how many these are. It includes what
// this release cannot read: Get returns the reason.
func (s *Store) ofWorkflow(ctx context.Context, op operation, workflow string) (found []stored, current int, err error) {
	if err := checkID("workflow id", workflow); err != nil {
		return nil, 0, op.fail(err)
	}
	var ids, previous *redis.StringSliceCmd
	err = s.pipeline(ctx, op, func(p redis.Pipeliner) {
		all := &redis.ZRangeBy{Min: "-inf", Max: "+inf"} // the ACL rules of released versions lack ZRANGE
		ids = p.ZRangeByScore(ctx, s.space.WorkflowIndex(workflow), all)
		previous = p.ZRangeByScore(ctx, s.space.WorkflowPreviousIndex(workflow), all)
	})
	if err != nil {
		return nil, 0, err
	}
	var listed []Key
	for _, id := range ids.Val() {
		listed = append(listed, ID(id))
	}
	for _, member := range previous.Val() {
		digest, id, _ := strings.Cut(member, " ")
		listed = append(listed, Key{id, Digest(digest)})
	}
	found, err = s.existing(ctx, op, listed)
	found = slices.DeleteFunc(found, func(c stored) bool {
		readable := c.head.TTL != 0
		return readable && c.head.Workflow != workflow
	})
	for _, c := range found {
		if c.at.Digest == "" {
			current++
		}
	}
	return found, current, err
}

// ExtendWorkflow implements Lifetimes.
func (s *Store) ExtendWorkflow(ctx context.Context, workflow string, ttl time.Duration) (int, error) {
	if _, err := s.life(ttl); err != nil {
		return 0, opExtend.fail(err)
	}
	found, current, err := s.ofWorkflow(ctx, opExtend, workflow)
	if err != nil {
		return 0, err
	}
	return current, s.extend(ctx, ttl, found)
}

// DeleteWorkflow implements Lifetimes. It is not a transaction. A config that another
// writer saves for the workflow at the same time either stays and is listed, or is removed.
// If a writer moves a config to another workflow at that moment, it may be removed too,
// without an error for that writer.
func (s *Store) DeleteWorkflow(ctx context.Context, workflow string) (int, error) {
	found, current, err := s.ofWorkflow(ctx, opDelete, workflow)
	if err != nil {
		return 0, err
	}
	return current, s.remove(ctx, found)
}

// Scan implements ConfigStore.
func (s *Store) Scan(ctx context.Context, scope Scope) iter.Seq2[Key, error] {
	return func(yield func(Key, error) bool) {
		ids, err := s.scan(ctx, scope)
		if err != nil {
			yield(Key{}, err)
			return
		}
		for _, id := range ids {
			if !strings.HasPrefix(id, scope.Prefix) {
				continue
			}
			if !yield(ID(id), nil) {
				return
			}
		}
	}
}

// Count implements Lifetimes.
func (s *Store) Count(ctx context.Context, scope Scope) (int, error) {
	n := 0
	for _, err := range s.Scan(ctx, scope) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// scan returns the ids of a workflow's current configs, or without one those that begin with the prefix.
func (s *Store) scan(ctx context.Context, scope Scope) ([]string, error) {
	if len(scope.Prefix) > keys.MaxIDBytes {
		return nil, opScan.fail(checkID("prefix", scope.Prefix))
	}
	if scope.Workflow != "" {
		var ids []string
		found, current, err := s.ofWorkflow(ctx, opScan, scope.Workflow)
		for _, c := range found[:current] {
			ids = append(ids, c.at.ID)
		}
		return ids, err
	}
	if s.closed.Load() {
		return nil, opScan.fail(ErrClosed)
	}
	var mu sync.Mutex
	seen := make(map[string]bool)
	err := eachMaster(ctx, s.client, func(ctx context.Context, master redis.UniversalClient) error {
		names := master.Scan(ctx, 0, s.space.Config(scope.Prefix)+"*", scanCount).Iterator()
		for names.Next(ctx) {
			if id, ours := s.space.ConfigID(names.Val()); ours {
				mu.Lock()
				seen[id] = true
				mu.Unlock()
			}
		}
		return names.Err()
	})
	return slices.Collect(maps.Keys(seen)), opScan.wrap(ctx, "", err)
}

// scanCount is how many keys Redis examines per step. Such a step blocks it for well under a
// millisecond.
const scanCount = 1000
