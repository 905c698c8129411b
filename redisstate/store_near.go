package redisstate

import (
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/nearcache"
)

// Near reports whether the near cache could answer Get for this key now. It does not count
// as a read: it neither extends the config's life nor changes metrics.
func (s *Store) Near(key Key) bool {
	_, found := s.near.Find(nearKey(key))
	return found && !s.closed.Load()
}

// cachedConfig is an entry of the near cache.
type cachedConfig struct {
	Config
	ttl      time.Duration // as stored with the config
	extendAt atomic.Int64  // time by Store.clock from which a read extends the config's life
}

// remember adds a config to the near cache. It expires in Redis after left. If the cache has the
// content already, its decoded values stay.
func (s *Store) remember(config Config, ttl, left time.Duration) *cachedConfig {
	key := nearKey(config.Ref.Key())
	c := &cachedConfig{Config: config, ttl: ttl}
	if known, ok := s.near.Find(key); ok {
		c.content = known.content
	}
	s.scheduleExtension(c, left)
	s.near.Add(key, c)
	return c
}

func nearKey(key Key) nearcache.Key { return nearcache.Key{ID: key.ID, Digest: string(key.Digest)} }
