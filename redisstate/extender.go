package redisstate

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// ttlExtender extends the TTLs of configs that are read, in the background and in batches.
type ttlExtender struct {
	*backend
	keys    *configKeys
	started time.Time       // the zero of clock
	ctx     context.Context // canceled by stop
	stop    context.CancelFunc

	extending sync.Mutex            // held by extendDue, so that one runs at a time
	mu        sync.Mutex            // guards due
	due       map[Key]*cachedConfig // reads add to it, and extendDue extends their TTLs
}

func newTTLExtender(b *backend, keys *configKeys) *ttlExtender {
	e := &ttlExtender{backend: b, keys: keys, started: time.Now()}
	e.ctx, e.stop = context.WithCancel(context.Background())
	return e
}

const (
	// extensionsPerTTL is how often reads extend a value, at most, within its time to live.
	extensionsPerTTL = 4
	// retriesPerTTL is how often they try while extensions fail.
	retriesPerTTL = 32
	// extendDelay is how long an extension waits for others, since many configs may be due at once.
	extendDelay = 20 * time.Millisecond
	// extendTimeout limits an extension in the background.
	extendTimeout = 5 * time.Second
)

// clock returns the nanoseconds since the store began. It costs less than time.Now, which matters for reads from memory.
func (e *ttlExtender) clock() int64 { return int64(time.Since(e.started)) }

// scheduleExtension sets from when a read extends the life of a config that expires after left.
func (e *ttlExtender) scheduleExtension(c *cachedConfig, left time.Duration) {
	interval := c.ttl / extensionsPerTTL
	usedUp := c.ttl - left // negative if Extend has given it more than its time to live
	wait := min(max(interval-usedUp, 0), interval)
	c.extendAt.Store(e.clock() + int64(wait))
}

// extendIfDue extends the life of a config that was read. It does so in the background. Every
// read calls it, so it usually only compares times.
func (e *ttlExtender) extendIfDue(c *cachedConfig) {
	now := e.clock()
	dueAt := c.extendAt.Load()
	if e.settings.FixedTTL || now < dueAt {
		return
	}
	nextAt := now + int64(c.ttl/extensionsPerTTL)
	first := c.extendAt.CompareAndSwap(dueAt, nextAt)
	if !first { // another reader queues the extension
		return
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.due) == 0 {
		e.due = make(map[Key]*cachedConfig)
		time.AfterFunc(extendDelay, e.extendDue)
	}
	e.due[c.Ref.Key()] = c
}

// extendDue extends the configs that reads have queued. It runs on the goroutine of a timer. It logs no
// errors, since reads report an outage, and later reads extend the lives again.
func (e *ttlExtender) extendDue() {
	e.extending.Lock()
	defer e.extending.Unlock()

	e.mu.Lock()
	due := e.due
	e.due = nil
	e.mu.Unlock()

	ctx, cancel := context.WithTimeout(e.ctx, extendTimeout)
	defer cancel()
	const ownTTL = 0
	found, _, err := e.keys.find(ctx, opExtend, slices.Collect(maps.Keys(due)))
	if err == nil {
		err = e.keys.extend(ctx, ownTTL, found)
	}

	outcome := telemetry.ExtensionSent
	if err != nil {
		outcome = telemetry.ExtensionFailed
		for _, c := range due {
			c.extendAt.Store(e.clock() + int64(c.ttl/retriesPerTTL))
		}
	}
	e.metrics.TTLExtensions.WithLabelValues(outcome).Add(float64(len(due)))
}
