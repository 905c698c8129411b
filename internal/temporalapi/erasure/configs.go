package erasure

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
)

// findSavedConfigs returns the configs that the tenant's workflows have saved under other names than the tenant's. It
// leaves out an id that has another tenant's prefix, that another workflow has also saved, or that an open one uses.
func (e *erasure) findSavedConfigs(ctx context.Context, found *inventory, t *tenant) ([]redisstate.Key, error) {
	indexes := make(map[string]keys.Named)
	for key, k := range found.keys {
		if k.isWorkflowIndex() && t.owns(k.Name) {
			indexes[key] = k.Named
		}
	}
	listed := make(map[redisstate.Key]bool)
	err := e.readLists(ctx, indexes, func(config redisstate.Key) {
		if !t.owns(config.ID) {
			listed[config], listed[redisstate.ID(config.ID)] = true, true
		}
	})
	if err != nil {
		return nil, err
	}
	saved, err := e.stillOwned(ctx, slices.Collect(maps.Keys(listed)), t)
	if err != nil || len(saved) == 0 {
		return nil, err
	}

	ofOthers := make(map[string]keys.Named)
	for key := range found.lists {
		if k, _ := e.parse(key); !t.owns(k.Name) {
			ofOthers[key] = k.Named
		}
	}
	before := len(saved)
	maps.DeleteFunc(saved, func(id string, _ []redisstate.Key) bool { return e.prefixOf(id) != "" && found.tenants[e.prefixOf(id)] })
	err = e.readLists(ctx, ofOthers, func(config redisstate.Key) { delete(saved, config.ID) })
	e.report.OtherConfigs = slices.Sorted(maps.Keys(saved))
	if shared := before - len(saved); shared > 0 {
		e.expires(fmt.Sprintf("configs that the tenant's workflows have saved, and that others name or use too (%d): after their TTL", shared))
	}
	return slices.Concat(slices.Collect(maps.Values(saved))...), err
}

// readLists visits the configs in indexes and records. Only the index of current contents has no digests.
func (e *erasure) readLists(ctx context.Context, lists map[string]keys.Named, visit func(redisstate.Key)) error {
	for part := range slices.Chunk(slices.Collect(maps.Keys(lists)), maxBatch) {
		members := make([]*redis.StringSliceCmd, len(part))
		err := batch.Send(ctx, e.Redis.Pipelined, func(p redis.Pipeliner) {
			for i, key := range part {
				members[i] = p.ZRangeByScore(ctx, key, &redis.ZRangeBy{Min: "-inf", Max: "+inf"})
			}
		})
		if err != nil {
			return wrap(ctx, "read indexes", err)
		}
		e.advance(len(part), 0)
		for i, key := range part {
			for _, member := range members[i].Val() {
				if list := lists[key]; list.Family == "index" && list.Part == "" {
					visit(redisstate.ID(member))
				} else if digest, id, _ := strings.Cut(member, " "); envelope.ValidSum(digest) {
					visit(redisstate.Key{ID: id, Digest: redisstate.Digest(digest)})
				}
			}
		}
	}
	return nil
}

// stillOwned returns, by id, the contents whose headers name one of the tenant's workflows. An index also lists configs
// that are gone, or were saved again by somebody else.
func (e *erasure) stillOwned(ctx context.Context, listed []redisstate.Key, t *tenant) (map[string][]redisstate.Key, error) {
	isOwned := make(map[redisstate.Key]bool) // a content can be both the current one and an earlier one
	for part := range slices.Chunk(listed, maxBatch) {
		heads := make([]*redis.StringCmd, len(part))
		err := batch.Send(ctx, e.Redis.Pipelined, func(p redis.Pipeliner) {
			for i, at := range part {
				key := e.Space.Config(at.ID)
				if at.Digest != "" {
					key = e.Space.ConfigAt(at.ID, string(at.Digest))
				}
				heads[i] = p.GetRange(ctx, key, 0, envelope.HeadBytes-1)
			}
		})
		if err != nil {
			return nil, wrap(ctx, "read configs", err)
		}
		for i, at := range part {
			head, err := envelope.DecodeHeader([]byte(heads[i].Val()))
			if err != nil {
				continue
			}
			content := redisstate.Key{ID: at.ID, Digest: redisstate.Digest(head.Sum.String())}
			if wasOwned, isKnown := isOwned[content]; wasOwned || !isKnown {
				isOwned[content] = t.owns(head.Workflow)
			}
		}
	}

	byID := make(map[string][]redisstate.Key)
	for content, owned := range isOwned {
		if owned {
			byID[content.ID] = append(byID[content.ID], content)
		}
	}
	return byID, nil
}
