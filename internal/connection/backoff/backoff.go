// Package backoff computes the delays between attempts to reach Redis.
//
// Not for commands that a caller waits for: go-redis retries those.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	first = 25 * time.Millisecond
	// Longest is the longest delay, before jitter. With it, work resumes at most 1 s after Redis is available
	// again.
	Longest = 800 * time.Millisecond
)

// Backoff computes the delays after consecutive failures. The zero value is ready to use. It is not safe for
// concurrent use.
type Backoff struct {
	Failures int // the number of consecutive failures; set it to 0 after a success
}

// Next counts a failure and returns how long to wait. The delays start at 25 ms and double up to Longest, with
// Jitter.
func (b *Backoff) Next() time.Duration {
	doublings := min(b.Failures, 16) // without this bound, the shift below would eventually overflow
	b.Failures++
	return Jitter(min(first<<doublings, Longest))
}

// Wait counts a failure and waits. It returns ctx's error if ctx is done first.
func (b *Backoff) Wait(ctx context.Context) error {
	if !Sleep(ctx, b.Next()) {
		return ctx.Err()
	}
	return nil
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Jitter varies a delay by up to 25% either way, so that processes do not all retry at the same moment.
func Jitter(wait time.Duration) time.Duration { return wait*3/4 + rand.N(max(wait/2, 1)) }
