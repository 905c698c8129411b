package accounts

import (
	"context"
	"sync/atomic"
	"time"
)

// The oldest request of a long line has the least time left. If that one were always sent, the provider would spend the
// whole limit on calls that are cut off. So a request that runs short of time moves back in line.

// never is longer than any wait.
const never = 365 * 24 * time.Hour

// timeLeft returns the time until a context's deadline. That of an activity moves while its request waits.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, has := ctx.Deadline(); has {
		return time.Until(deadline)
	}
	return never
}

// latency is the mean time that the last accepted requests of a process took. It is safe for concurrent use.
type latency struct{ mean atomic.Int64 }

// note may lose one of two concurrent values.
func (l *latency) note(took time.Duration) {
	if mean := time.Duration(l.mean.Load()); mean > 0 {
		took = (7*mean + took) / 8
	}
	l.mean.Store(int64(took))
}

// noteCutOff notes a request that would have taken longer. Without these, only calls that fit the margin would count.
func (l *latency) noteCutOff(after time.Duration) {
	l.note(max(after, time.Duration(l.mean.Load())))
}

// margin returns with how much of its timeout left a request moves back: half of it, or more if calls need that.
func (l *latency) margin(timeout time.Duration) time.Duration {
	slowCall := time.Duration(l.mean.Load()) * 3 / 2
	return min(max(timeout/2, slowCall), timeout/10*9)
}
