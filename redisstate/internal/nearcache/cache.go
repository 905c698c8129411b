// Package nearcache keeps configs from Redis in process memory, by id and digest. The content of a
// digest never changes, so nothing has to be invalidated.
//
// Not for the current config of an id, which only Redis knows, nor for rows of the application's
// database: see package statecache.
package nearcache

import (
	"fmt"
	"math"

	"github.com/maypok86/otter/v2"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Cache keeps values of type V. It is safe for concurrent use.
type Cache[V Sized] struct {
	entries entries[V]
	off     bool // the cache is disabled
	hits    prometheus.Counter
	misses  prometheus.Counter
}

// entries is an otter.Cache. With that type in a field, Go would compile otter's 800 generic functions again in each
// package that uses the plugin.
type entries[V any] interface {
	GetIfPresent(key Key) (value V, found bool)
	Set(key Key, value V) (V, bool)
	Invalidate(key Key) (V, bool)
	InvalidateAll()
	StopAllGoroutines() bool
}

// Sized is a config that knows the length of its JSON in bytes.
type Sized interface{ Size() int }

// Key identifies the content of a config.
type Key struct{ ID, Digest string }

// New creates a cache of up to maxBytes. If that is less than 1, it keeps nothing.
func New[V Sized](maxBytes int64, m *telemetry.Metrics) (*Cache[V], error) {
	entries, err := otter.New(&otter.Options[Key, V]{
		MaximumWeight: uint64(max(maxBytes, 1)),
		Weigher:       weigh[V],
		// Maintenance is short, so it runs on the caller's goroutine: that is cheaper than starting
		// one, and none outlives Close.
		Executor: func(task func()) { task() },
	})
	if err != nil {
		return nil, fmt.Errorf("redisstate: near cache: %w", err)
	}
	return &Cache[V]{
		entries: entries,
		off:     maxBytes < 1,
		hits:    m.CacheHits.WithLabelValues(telemetry.CacheNear),
		misses:  m.CacheMisses.WithLabelValues(telemetry.CacheNear),
	}, nil
}

// Get returns a config, and counts a hit or a miss. A key without a digest is never found, and is not counted.
func (c *Cache[V]) Get(key Key) (value V, found bool) {
	if c.off || key.Digest == "" {
		return value, false
	}
	value, found = c.Find(key)
	if found {
		c.hits.Inc()
	} else {
		c.misses.Inc()
	}
	return value, found
}

// Find returns a config without counting a hit or a miss.
func (c *Cache[V]) Find(key Key) (value V, found bool) { return c.entries.GetIfPresent(key) }

// Add adds a config under a key with a digest.
func (c *Cache[V]) Add(key Key, value V) {
	if !c.off {
		c.entries.Set(key, value)
	}
}

// Drop removes a config.
func (c *Cache[V]) Drop(key Key) { c.entries.Invalidate(key) }

// Clear empties the cache.
func (c *Cache[V]) Clear() { c.entries.InvalidateAll() }

// Close empties the cache and stops its goroutines.
func (c *Cache[V]) Close() {
	c.entries.InvalidateAll()
	c.entries.StopAllGoroutines()
}

// weigh estimates the bytes of memory that an entry takes.
func weigh[V Sized](_ Key, v V) uint32 {
	const (
		overhead   = 512
		sizeFactor = 3 // a buffer can be larger than its JSON, and the heap grows to twice the live data
	)
	return uint32(min(overhead+sizeFactor*v.Size(), math.MaxUint32))
}
