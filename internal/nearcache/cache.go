// Package nearcache keeps configs from Redis in the process's memory: by id and digest, and the
// current config of an id.
//
// The content of a digest never changes. That of an id does: writers publish an invalidation after
// each change. A subscription that answers no PING for 3 s is replaced, and each new one empties the
// cache of current configs. Some changes cause no invalidation, for example an eviction. Therefore a
// current config is served until it would expire, and for MaxAge at most.
//
// For rows of the application's database, see redisstate.Cache.
package nearcache

import (
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/bus"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Cache is safe for concurrent use.
type Cache struct {
	entries *otter.Cache[Key, *entry]
	off     bool // it keeps nothing
	hits    prometheus.Counter
	misses  prometheus.Counter
	events  *prometheus.CounterVec

	bus     *bus.Bus // nil: it has no current configs
	space   keys.Space
	listen  sync.Once
	changes atomic.Uint64 // invalidations
	flushes atomic.Uint64 // subscriptions
}

// Key names a config: the current one of an id, or with a digest exactly that content.
type Key struct{ ID, Digest string }

type entry struct {
	value any
	size  int

	// Of a current config:
	digest string
	until  time.Time
	flush  uint64 // the subscription that invalidates it
}

const (
	// MaxAge bounds how long a change without an invalidation goes unnoticed, for example an eviction.
	MaxAge = 30 * time.Second
	// A connection is replaced after three of these without an answer. So reads notice within 3 s, also on a
	// busy machine.
	pingEvery = 900 * time.Millisecond
	// connectTimeout limits connecting, and one command.
	connectTimeout = 3 * time.Second
	// An entry takes about overhead bytes, the JSON, and the decoded value, which is twice as large.
	sizeFactor, overhead = 3, 512
)

// New makes a cache of up to so many bytes. If that is less than 1, it keeps nothing.
func New(bytes int64, m *telemetry.Metrics) (*Cache, error) {
	entries, err := otter.New(&otter.Options[Key, *entry]{
		MaximumWeight: uint64(max(bytes, 1)),
		Weigher:       func(_ Key, e *entry) uint32 { return uint32(min(sizeFactor*e.size+overhead, math.MaxUint32)) },
		// Maintenance is short, so it runs on the caller's goroutine: that costs less than
		// starting one, and none outlives Close.
		Executor: func(task func()) { task() },
	})
	if err != nil {
		return nil, fmt.Errorf("redisstate: near cache: %w", err)
	}
	return &Cache{
		entries: entries,
		off:     bytes < 1,
		hits:    m.CacheHits.WithLabelValues(telemetry.CacheNear),
		misses:  m.CacheMisses.WithLabelValues(telemetry.CacheNear),
		events:  m.NearCache,
	}, nil
}

// KeepCurrent makes the cache answer for current configs too. The first read of one connects to Redis.
func (c *Cache) KeepCurrent(client redis.UniversalClient, space keys.Space, log *slog.Logger) {
	c.space = space
	c.bus = bus.New(client, bus.Options{
		ProbeEvery: pingEvery, Timeout: connectTimeout, Op: "redisstate: receive invalidations", Family: "config", Log: log,
	})
}

// Get returns a config, or nil if the caller has to ask Redis.
func (c *Cache) Get(key Key) any {
	if c.off || key.Digest == "" && !c.Fresh() {
		return nil
	}
	found := c.Find(key)
	if found != nil {
		c.hits.Inc()
	} else {
		c.misses.Inc()
	}
	return found
}

// Find is Get without counting hits and misses.
func (c *Cache) Find(key Key) any {
	e, ok := c.entries.GetIfPresent(key)
	if !ok || (key.Digest == "" && !c.isCurrent(e)) {
		return nil
	}
	return e.value
}

// Add adds content. size is the length of its JSON in bytes.
func (c *Cache) Add(key Key, size int, value any) {
	if !c.off {
		c.entries.Set(key, &entry{value: value, size: size})
	}
}

// Drop removes content.
func (c *Cache) Drop(key Key) { c.entries.Invalidate(key) }

// Fresh reports whether invalidations arrive. Otherwise Get answers only for digests. The first call
// subscribes.
func (c *Cache) Fresh() bool {
	if c.bus == nil {
		return false
	}
	c.listen.Do(func() { c.bus.Subscribe(c.space.Invalidation(), bus.Listener{State: c.flush, Message: c.receive}) })
	return c.flushes.Load() > 0 && c.bus.Connected()
}

func (c *Cache) isCurrent(e *entry) bool {
	return c.Fresh() && e.flush == c.flushes.Load() && time.Now().Before(e.until)
}

// Fill is a read of current configs from Redis that is under way.
type Fill struct {
	changes, flush uint64
	began          time.Time
}

// Begin announces a read of current configs from Redis.
func (c *Cache) Begin() Fill { return Fill{c.changes.Load(), c.flushes.Load(), time.Now()} }

// AddCurrent adds what a read found to be current, unless an invalidation arrived since Begin. left is the
// config's PTTL. If another read found another digest, an invalidation is on its way, and none of them
// is kept.
func (c *Cache) AddCurrent(f Fill, key Key, left time.Duration, size int, value any) {
	if !c.Fresh() || left <= 0 {
		return
	}
	current := Key{ID: key.ID}
	known, ok := c.entries.GetIfPresent(current)
	overtaken := ok && known.digest != key.Digest && c.isCurrent(known)
	c.entries.Set(current, &entry{value: value, size: size, digest: key.Digest, until: f.began.Add(min(left, MaxAge)), flush: f.flush})
	if overtaken || c.changes.Load() != f.changes { // checked last, so that no invalidation slips through
		c.entries.Invalidate(current)
		c.events.WithLabelValues(telemetry.NearOvertaken).Inc()
		return
	}
	c.events.WithLabelValues(telemetry.NearFilled).Inc()
}

// Forget removes current configs that were invalidated, or written by this process.
func (c *Cache) Forget(ids ...string) {
	if c.bus == nil {
		return
	}
	c.changes.Add(1)
	for _, id := range ids {
		c.entries.Invalidate(Key{ID: id})
	}
}

// flush removes all current configs at a new subscription, because invalidations may have been lost.
func (c *Cache) flush(lost error) {
	if lost == nil {
		c.flushes.Add(1)
		c.events.WithLabelValues(telemetry.NearFlushed).Inc()
	}
}

// Invalidation returns the message which says that the config of an id has changed.
func Invalidation(space keys.Space, id string) string { return "{" + space.Config(id) + "}" }

func (c *Cache) receive(message *redis.Message) {
	if id, ok := c.space.ConfigID(strings.Trim(message.Payload, "{}")); ok {
		c.events.WithLabelValues(telemetry.NearChanged).Inc()
		c.Forget(id)
	}
}

// Close empties the cache and ends its goroutines.
func (c *Cache) Close() {
	if c.bus != nil {
		c.bus.Close()
	}
	c.entries.InvalidateAll()
	c.entries.StopAllGoroutines()
}
