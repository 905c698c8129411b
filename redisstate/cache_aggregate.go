package redisstate

import (
	"encoding/json"

	"github.com/redis/go-redis/v9"
)

// Aggregate is a state that has parts, for example a workflow and its tasks.
type Aggregate[H, P any] struct {
	// Head is the data of the state itself.
	Head H
	// Parts are the parts by their ids.
	Parts map[string]P
}

// maxAggregateBytes is the maximum size of an aggregate's JSON, unless Options.MaxConfigBytes allows more.
const maxAggregateBytes = 64 << 20

// NewAggregateCache creates a cache of states with parts. It works like [NewCache], except that a
// state may have up to 64 MiB of JSON even if [Options.MaxConfigBytes] is lower.
func NewAggregateCache[H, P any](client redis.UniversalClient, c CacheOptions[Aggregate[H, P]], o Options) (*Cache[Aggregate[H, P]], error) {
	cache, err := NewCache(client, c, o)
	if err != nil {
		return nil, err
	}
	// The engine reads the Codec from these settings on every use, so it can still be replaced after NewCache.
	cache.settings.Codec = partsCodec[H, P]{cache.settings.Codec}
	cache.engine.StateKind += ".parts" // avoids the keys in which earlier releases store a Redis hash
	cache.engine.Envelope.Limit = max(cache.envelope.Limit, maxAggregateBytes)
	return cache, nil
}

// partsCodec passes the head and each part to the application's Codec separately. A Codec may
// handle some types specially, as ours does protobuf messages, and would not find them inside an
// Aggregate.
type partsCodec[H, P any] struct{ Codec }

type encodedParts = Aggregate[json.RawMessage, json.RawMessage]

func (c partsCodec[H, P]) Marshal(v any) ([]byte, error) {
	state := v.(Aggregate[H, P]) //nolint:errcheck // the cache has no other values
	head, err := c.Codec.Marshal(state.Head)
	if err != nil {
		return nil, err
	}
	parts := make(map[string]json.RawMessage, len(state.Parts))
	for id, part := range state.Parts {
		parts[id], err = c.Codec.Marshal(part)
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(encodedParts{Head: head, Parts: parts})
}

func (c partsCodec[H, P]) Unmarshal(data []byte, v any) error {
	state := v.(*Aggregate[H, P]) //nolint:errcheck // the cache has no other values
	var encoded encodedParts
	if err := json.Unmarshal(data, &encoded); err != nil {
		return err
	}
	state.Parts = make(map[string]P, len(encoded.Parts))
	for id, text := range encoded.Parts {
		var part P
		if err := c.Codec.Unmarshal(text, &part); err != nil {
			return err
		}
		state.Parts[id] = part
	}
	return c.Codec.Unmarshal(encoded.Head, &state.Head)
}
