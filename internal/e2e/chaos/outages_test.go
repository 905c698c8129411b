//go:build integration && chaos

package chaos

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

// The fault nearly-full can cause many outages. When Redis has room for a moment, a retry starts, and the other program can fill
// Redis again before the retry's call. See "Retries that wait" at interceptors.Pause.
//
// So a step whose call cannot wait may use an attempt for each outage that its workers have seen. Its retry policy is set before
// that number is known, and has attempts to spare. checkAttempt bounds how many the step uses, and no failed workflow is excused.

// mayFailInManyOutages reports whether one fault can cost the step several attempts.
func (s *step) mayFailInManyOutages() bool {
	return s.suffers("nearly-full") && s.has("commit", "acquire")
}

// spareAttempts returns how many attempts the step's retry policy has beyond step.attempts. The backoff starts at a second and
// grows, so the fault cannot use them up.
func (s *step) spareAttempts() int32 {
	if !s.mayFailInManyOutages() {
		return 0
	}
	return int32(s.length / time.Second)
}

// attemptsForFurtherOutages returns how many of its spare attempts the step may use after that many outages. step.attempts already
// has an attempt for the first outage.
func (s *step) attemptsForFurtherOutages(outages int32) int32 {
	if !s.mayFailInManyOutages() {
		return 0
	}
	return max(outages-1, 0)
}

// outageCounter counts the outages that one node sees. It includes those that end before a probe confirms them, because a single
// rejected write fails a call.
type outageCounter struct {
	started, ended atomic.Int32
}

// watch counts until ctx is done.
func (c *outageCounter) watch(ctx context.Context, health *redisstate.Health) {
	var before redisstate.HealthStatus
	for {
		changed := health.Changed()
		now := health.Status()
		c.count(before, now)
		before = now
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (c *outageCounter) count(before, now redisstate.HealthStatus) {
	isUpAgain := before.State == redisstate.HealthUp && now.State == redisstate.HealthUp && now.Since.After(before.Since)
	switch {
	case isUpAgain: // a whole outage has passed between the two reads
		c.started.Add(1)
		c.ended.Add(1)
	case !isFailing(before) && isFailing(now):
		c.started.Add(1)
	case isFailing(before) && !isFailing(now):
		c.ended.Add(1)
	}
}

func isFailing(status redisstate.HealthStatus) bool {
	return status.State == redisstate.HealthDegraded || status.State == redisstate.HealthDown
}

// stepOutages counts the outages that can have failed the attempts of one step. It is safe for concurrent use.
type stepOutages struct {
	mu          sync.Mutex
	endedBefore map[*node]int32 // the outages that were over when the step's code first started on a node
}

// noteStart records that the step's code starts on a node. It returns the number of outages that the step's nodes have seen since
// the code first started on each of them.
func (o *stepOutages) noteStart(n *node) (outages int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.endedBefore == nil {
		o.endedBefore = map[*node]int32{}
	}
	if _, hasStartedThere := o.endedBefore[n]; !hasStartedThere {
		o.endedBefore[n] = n.outages.ended.Load()
	}
	for used, endedBefore := range o.endedBefore {
		outages += used.outages.started.Load() - endedBefore
	}
	return outages
}
