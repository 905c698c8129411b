package redisstate

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// ttlExtender extends the TTLs of configs that are read, in the background and in batches.
type ttlExtender struct {
	*backend
	keys    *configKeys
	started time.Time       // the method clock counts from this time
	ctx     context.Context // canceled by stop
	stop    context.CancelFunc
	warning rate.Sometimes // limits the warnings about missing configs

	extending sync.Mutex            // held by extendDue, so that one runs at a time
	mu        sync.Mutex            // guards due
	due       map[Key]*cachedConfig // the configs that reads have queued for extendDue
}

func newTTLExtender(b *backend, keys *configKeys) *ttlExtender {
	e := &ttlExtender{backend: b, keys: keys, started: time.Now(), warning: rate.Sometimes{Interval: warnMissingEvery}}
	e.ctx, e.stop = context.WithCancel(telemetry.OfPlugin(context.Background()))
	return e
}

const (
	// extensionsPerTTL is the maximum number of times that reads extend a value within one TTL.
	extensionsPerTTL = 4
	// retriesPerTTL is the maximum number of times that a failing extension is retried within one TTL.
	retriesPerTTL = 32
	// extendDelay is how long an extension waits to be batched with others, since many configs may
	// be due together.
	extendDelay = 20 * time.Millisecond
	// extendTimeout is the timeout of a background extension.
	extendTimeout = 5 * time.Second
	// flushTimeout is how long Close waits for the extensions that are due.
	flushTimeout = time.Second
	// warnMissingEvery is the shortest time between two warnings of missing configs.
	warnMissingEvery = 10 * time.Minute
)

// clock returns the nanoseconds since the store was created. It is cheaper than time.Now, which
// matters for reads from memory.
func (e *ttlExtender) clock() int64 { return int64(time.Since(e.started)) }

// scheduleExtension sets the earliest time at which a read extends the config's TTL. left is its
// remaining TTL.
func (e *ttlExtender) scheduleExtension(c *cachedConfig, left time.Duration) {
	interval := c.ttl / extensionsPerTTL
	usedUp := c.ttl - left // negative if Extend has raised the remaining TTL above the configured one
	wait := min(max(interval-usedUp, 0), interval)
	c.extendAt.Store(e.clock() + int64(wait))
}

// extendIfDue queues a background extension for a config that was read, if one is due. Every read
// calls it, so the common case is only a time comparison.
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

// extendDue extends the configs that reads have queued. It runs on a timer's goroutine. It does not
// log errors: reads report an outage, and later reads retry the extension.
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

	if err != nil {
		for _, c := range due {
			c.extendAt.Store(e.clock() + int64(c.ttl/retriesPerTTL))
		}
		e.metrics.TTLExtensions.WithLabelValues(telemetry.ExtensionFailed).Add(float64(len(due)))
		return
	}
	missing := e.reportMissing(due, found)
	e.metrics.TTLExtensions.WithLabelValues(telemetry.ExtensionMissing).Add(float64(missing))
	e.metrics.TTLExtensions.WithLabelValues(telemetry.ExtensionSent).Add(float64(len(due) - missing))
}

// flush extends the configs that reads have queued. Without it, a job that exits right after its read would never extend a
// config.
func (e *ttlExtender) flush() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.extendDue()
	}()
	select {
	case <-done:
	case <-time.After(flushTimeout):
	}
}

// reportMissing warns of configs that are in steady use although Redis has lost them, and returns their number. A
// config counts only if two extensions in a row did not find it, because a workflow may read a config just before
// deleting it. The configs are not written back: they may have been deleted on purpose.
func (e *ttlExtender) reportMissing(due map[Key]*cachedConfig, found []header) int {
	if e.settings.Source != nil { // the next process that reads a missing config restores it from the Source
		return 0
	}
	exists := make(map[Key]bool, len(found))
	for _, h := range found {
		exists[h.exact()] = true
	}
	var ids []string
	for key, c := range due {
		if c.wasMissing && !exists[key] {
			ids = append(ids, key.ID)
		}
		c.wasMissing = !exists[key]
	}
	if len(ids) > 0 {
		e.warning.Do(func() {
			e.log.Warn("a config in use is no longer in Redis; this process serves it from memory, but a new worker will fail to read it: "+
				"save it again, and give it a longer TTL or a Source (docs/configs.md)",
				"op", "extend", "family", configFamily, "id", slices.Min(ids), "configs", len(ids))
		})
	}
	return len(ids)
}
