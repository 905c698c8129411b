package redisstate

import (
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/redisstate/internal/nearcache"
)

// nearConfigs is the near cache of a Store. Reading a config from it extends the config's TTL in Redis.
type nearConfigs struct {
	cache    *nearcache.Cache[*cachedConfig]
	extender *ttlExtender
}

// cachedConfig is an entry of the near cache.
type cachedConfig struct {
	Config
	ttl      time.Duration // as stored with the config
	extendAt atomic.Int64  // when a read should next extend the TTL, by ttlExtender.clock

	wasMissing bool // the last extension did not find the config in Redis; ttlExtender.extending guards it
}

// get returns a cached config, and counts as a read of it.
func (n *nearConfigs) get(key Key) (Config, bool) {
	c, ok := n.cache.Get(nearKey(key))
	if !ok {
		return Config{}, false
	}
	n.extender.extendIfDue(c)
	return c.Config, true
}

// has reports whether a config is cached, and does not count as a read.
func (n *nearConfigs) has(key Key) bool {
	_, found := n.cache.Find(nearKey(key))
	return found
}

// add caches a config. left is its remaining TTL in Redis.
func (n *nearConfigs) add(config Config, ttl, left time.Duration) *cachedConfig {
	c := &cachedConfig{Config: config, ttl: ttl}
	n.extender.scheduleExtension(c, left)
	n.cache.Add(nearKey(config.Ref.Key()), c)
	return c
}

func (n *nearConfigs) drop(key Key) { n.cache.Drop(nearKey(key)) }

// close empties the cache and cancels the extensions in flight.
func (n *nearConfigs) close() {
	n.extender.stop()
	n.cache.Close()
}

func nearKey(key Key) nearcache.Key { return nearcache.Key{ID: key.ID, Digest: string(key.Digest)} }
