package redisstate

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// A value is extended after 1/extendPart of its time to live, and again after
	// 1/extendRetry of it if that failed.
	extendPart, extendRetry = 4, 32
	// extendDelay is how long an extension waits for others, since many configs may be due at once.
	extendDelay = 20 * time.Millisecond
	// extendTimeout limits an extension in the background.
	extendTimeout = 5 * time.Second
)

// clock is a clock for extensions. It costs less than time.Now, which counts for reads from memory.
func (s *Store) clock() int64 { return int64(time.Since(s.began)) }

// schedule sets when reads extend the life of a config that expires after left.
func (s *Store) schedule(c *cachedConfig, left time.Duration) {
	interval := c.ttl / extendPart
	usedUp := c.ttl - left // negative if Extend has given it more than its time to live
	wait := min(max(interval-usedUp, 0), interval)
	c.extendAt.Store(s.clock() + int64(wait))
}

// extendIfDue extends the life of a config that was read. It does so in the background. Every
// read calls it, so it usually only compares times.
func (s *Store) extendIfDue(c *cachedConfig) {
	now, dueAt := s.clock(), c.extendAt.Load()
	if s.settings.FixedTTL || now < dueAt {
		return
	}
	first := c.extendAt.CompareAndSwap(dueAt, now+int64(c.ttl/extendPart))
	if !first { // another reader has seen to it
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

// extendDue does not log errors, since reads report an outage, and later ones extend the lives again.
func (s *Store) extendDue() {
	s.extending.Lock()
	defer s.extending.Unlock()
	s.mu.Lock()
	due := s.due
	s.due = nil
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.ctx, extendTimeout)
	defer cancel()
	outcome := telemetry.ExtensionSent
	if _, err := s.Extend(ctx, 0, slices.Collect(maps.Keys(due))...); err != nil {
		outcome = telemetry.ExtensionFailed
		for _, c := range due {
			c.extendAt.Store(s.clock() + int64(c.ttl/extendRetry))
		}
	}
	s.metrics.TTLExtensions.WithLabelValues(outcome).Add(float64(len(due)))
}
