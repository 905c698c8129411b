package memory

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// The age at which an EvictionGuard replaces its reading of a master.
const (
	maxAgeWithoutInfo     = time.Hour   // a denial fills the ACL log
	maxAgeWithoutEviction = time.Minute // only an operator can change that
	maxAgeWithRoom        = time.Second
	maxAgeWhenFull        = 100 * time.Millisecond
)

// readingsPerRoom is how often a process reads the memory while it alone fills the room that is left. So that many
// processes can write at the same time.
const readingsPerRoom = 32

// EvictionGuard rejects the writes that would make Redis evict keys, as the policy noeviction does. Otherwise each write
// would succeed, and destroy a lock or a config. It admits all writes to a master that serves as another program's cache
// (see isCache), or whose memory it cannot read.
//
// Unlike a Monitor, it runs nothing in the background: a write takes a new reading if the last one is too old. Without an
// evicting policy, that is one command a minute. It is safe for concurrent use.
type EvictionGuard struct {
	client        redis.UniversalClient
	space         keys.Space
	fallbackLimit int64
	masters       sync.Map // *guardedMaster by the address in a Cluster, or ""
}

// NewEvictionGuard returns a guard for the writes of a namespace. fallbackLimit stands in for a missing maxmemory.
func NewEvictionGuard(client redis.UniversalClient, space keys.Space, fallbackLimit int64) *EvictionGuard {
	return &EvictionGuard{client: client, space: space, fallbackLimit: fallbackLimit}
}

// Write is a value that is about to be stored.
type Write struct {
	Key   string
	Bytes int
	// IsOptional marks a value that only saves work. It is rejected earlier, so that such values leave room for the others.
	IsOptional bool
}

// Admit returns an error of the class Unavailable if a master has no room for its share of the writes.
func (g *EvictionGuard) Admit(ctx context.Context, op, family string, writes ...Write) error {
	if len(writes) == 0 || g.fits(ctx, writes) {
		return nil
	}
	return &rediserr.Error{Op: op, Family: family, Class: rediserr.Unavailable, Err: &fullError{guard: g, writes: writes}}
}

// fullError is the cause of a rejection by Admit.
type fullError struct {
	guard  *EvictionGuard
	writes []Write
}

func (*fullError) Error() string {
	return "its memory is full, and it would evict locks and configs to store this; raise maxmemory (docs/scaling.md#memory)"
}

// IsStillFull reports whether err is from Admit, and Admit would reject the same writes again. The health monitor cannot
// tell, because Redis accepts its probes.
func IsStillFull(ctx context.Context, err error) bool {
	full, isFull := errors.AsType[*fullError](err)
	return isFull && !full.guard.fits(ctx, full.writes)
}

func (g *EvictionGuard) fits(ctx context.Context, writes []Write) bool {
	isOptional := writes[0].IsOptional
	cluster, isCluster := g.client.(*redis.ClusterClient)
	if !isCluster {
		var bytes int64
		for _, w := range writes {
			bytes += int64(w.Bytes)
		}
		return g.master("").admit(ctx, g.client, bytes, isOptional)
	}
	bytes := make(map[*redis.Client]int64)
	for _, w := range writes {
		master, err := cluster.MasterForKey(ctx, w.Key)
		if err != nil {
			return true // the write reports the outage
		}
		bytes[master] += int64(w.Bytes)
	}
	for master, share := range bytes {
		if !g.master(master.Options().Addr).admit(ctx, master, share, isOptional) {
			return false
		}
	}
	return true
}

func (g *EvictionGuard) master(address string) *guardedMaster {
	known, isKnown := g.masters.Load(address)
	if !isKnown {
		known, _ = g.masters.LoadOrStore(address, &guardedMaster{guard: g, turn: make(chan struct{}, 1)})
	}
	master, _ := known.(*guardedMaster)
	return master
}

// guardedMaster is what an EvictionGuard knows of one master.
type guardedMaster struct {
	guard *EvictionGuard
	turn  chan struct{} // a mutex for the fields below, whose waiters can give up

	usage     Usage
	readAt    time.Time
	hasFailed bool  // the last reading got no reply
	admitted  int64 // bytes since the last reading
	neighbors neighbors
}

func (m *guardedMaster) admit(ctx context.Context, client redis.UniversalClient, bytes int64, isOptional bool) bool {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return true // the write reports that
	}
	if m.isOutdated(bytes) {
		m.read(ctx, client)
	}
	// While Redis stores a value, it also has a copy in the buffer of the connection.
	needed := m.admitted + 2*bytes
	if isOptional {
		needed += m.usage.Bytes(RejectFrom - DeleteFrom)
	}
	isFull := m.evicts() && needed > m.room()
	if isFull && !m.hasFailed && !m.neighbors.isCache(ctx, client, m.guard.space, m.usage, bytes) {
		return false
	}
	m.admitted += bytes
	return true
}

func (m *guardedMaster) evicts() bool { return m.usage.Evicts && m.usage.Limit > 0 }

// room returns the bytes that were left at the last reading.
func (m *guardedMaster) room() int64 {
	// A small Redis needs a larger share as its reserve: a connection takes 40 KB, and the first use of a command 24 KB.
	reserve := max(m.usage.Bytes(1-RejectFrom), min(512<<10, m.usage.Bytes(1-DeleteFrom)))
	return m.usage.Limit - reserve - m.usage.Used
}

func (m *guardedMaster) isOutdated(bytes int64) bool {
	switch age := time.Since(m.readAt); {
	case m.hasFailed:
		return age >= maxAgeWithRoom
	case m.evicts() && m.neighbors.wasCache && m.usage.Share() >= DeleteFrom:
		return age >= maxSampleAge
	case m.usage == Usage{}:
		return age >= maxAgeWithoutInfo
	case !m.evicts():
		return age >= maxAgeWithoutEviction
	case m.admitted > 0 && m.admitted+bytes > m.room()/readingsPerRoom:
		return true
	case 2*bytes > m.room():
		return age >= maxAgeWhenFull
	default:
		return age >= maxAgeWithRoom
	}
}

func (m *guardedMaster) read(ctx context.Context, client redis.UniversalClient) {
	reading, cancel := context.WithTimeout(telemetry.Untraced(ctx), readTimeout)
	defer cancel()
	info, err := client.Info(reading, "memory").Result()
	if ctx.Err() != nil { // one caller's deadline says nothing about Redis
		return
	}
	m.readAt, m.hasFailed = time.Now(), err != nil && !IsUnsupported(reading, err)
	if !m.hasFailed {
		m.usage, m.admitted = ParseUsage(info, m.guard.fallbackLimit), 0
	}
}
