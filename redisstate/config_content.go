package redisstate

import (
	"sync"
	"sync/atomic"
	"time"
)

// content is the JSON of a config. It never changes, so all readers share it, and it keeps
// one decoded value per Go type.
type content struct {
	json    []byte // canonical; read-only
	codec   Codec
	decoded sync.Map // reflect.Type of T -> *T
}

// cachedConfig is an entry of the near cache.
type cachedConfig struct {
	Config
	ttl      time.Duration // as stored with the config
	extendAt atomic.Int64  // time by Store.clock from which a read extends the config's life
}
