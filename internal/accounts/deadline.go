package accounts

import (
	"context"
	"sync/atomic"
	"time"
)

// This file decides when a waiting request is too close to its deadline. The oldest request of a long line has the
// least time left. If the oldest request were always sent first, the provider would spend the whole limit on calls that
// then time out. So a request that runs short of time moves back in line.

// never is a duration that is longer than any wait. It stands for "no deadline".
const never = 365 * 24 * time.Hour

// timeLeft returns the time until a context's deadline. Do not cache the result: the plugin extends the deadline of an
// activity while its request waits.
//
// A request's context includes an http.Client.Timeout only if that expires before the activity's original deadline. A
// longer one still ends the wait, but does not affect the request's position in line.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, has := ctx.Deadline(); has {
		return time.Until(deadline)
	}
	return never
}

// latency is a moving average of how long an account's successful requests take in this process. It is safe for
// concurrent use.
type latency struct{ mean atomic.Int64 }

// note adds the duration of a request to the average. Of two concurrent calls, one may be lost, which an average can
// tolerate.
func (l *latency) note(took time.Duration) {
	if mean := time.Duration(l.mean.Load()); mean > 0 {
		took = (7*mean + took) / 8
	}
	l.mean.Store(int64(took))
}

// noteCutOff records a request that has timed out after the given duration. Its real duration is unknown, so it counts
// as at least the current average. If such requests were left out, the average would include only the calls that were
// fast enough, and would be too low.
func (l *latency) noteCutOff(after time.Duration) {
	l.note(max(after, time.Duration(l.mean.Load())))
}

// margin returns how long before its deadline a waiting request moves to the back of the line, because it is unlikely
// to finish in time. The margin is half of the request's timeout, or 1.5 times the average call if that is longer, but
// at most 90 % of the timeout. For example, a timeout of 60 s and calls of 30 s give 45 s.
func (l *latency) margin(timeout time.Duration) time.Duration {
	slowCall := time.Duration(l.mean.Load()) * 3 / 2
	return min(max(timeout/2, slowCall), timeout/10*9)
}
