package redisstate

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Reads extend the lives of configs, in the background and in batches.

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
func (s *Store) clock() int64 { return int64(time.Since(s.began)) }

// scheduleExtension sets from when a read extends the life of a config that expires after left.
func (s *Store) scheduleExtension(c *cachedConfig, left time.Duration) {
	interval := c.ttl / extensionsPerTTL
	usedUp := c.ttl - left // negative if Extend has given it more than its time to live
	wait := min(max(interval-usedUp, 0), interval)
	c.extendAt.Store(s.clock() + int64(wait))
}

// extendIfDue extends the life of a config that was read. It does so in the background. Every
// read calls it, so it usually only compares times.
func (s *Store) extendIfDue(c *cachedConfig) {
	now := s.clock()
	dueAt := c.extendAt.Load()
	if s.settings.FixedTTL || now < dueAt {
		return
	}
	nextAt := now + int64(c.ttl/extensionsPerTTL)
	first := c.extendAt.CompareAndSwap(dueAt, nextAt)
	if !first { // another reader queues the extension
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.due) == 0 {
		s.due = make(map[Key]*cachedConfig)
		time.AfterFunc(extendDelay, s.extendDue)
	}
	s.due[c.Ref.Key()] = c
}

// extendDue extends the configs that reads have queued. It runs on the goroutine of a timer. It logs no
// errors, since reads report an outage, and later reads extend the lives again.
func (s *Store) extendDue() {
	s.extending.Lock()
	defer s.extending.Unlock()

	s.mu.Lock()
	due := s.due
	s.due = nil
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(s.ctx, extendTimeout)
	defer cancel()
	const ownTTL = 0
	_, err := s.Extend(ctx, ownTTL, slices.Collect(maps.Keys(due))...)

	outcome := telemetry.ExtensionSent
	if err != nil {
		outcome = telemetry.ExtensionFailed
		for _, c := range due {
			c.extendAt.Store(s.clock() + int64(c.ttl/retriesPerTTL))
		}
	}
	s.metrics.TTLExtensions.WithLabelValues(outcome).Add(float64(len(due)))
}
