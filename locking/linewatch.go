package locking

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

// checkLineEvery is the interval of lineWatch.check.
const checkLineEvery = 100 * time.Millisecond

// lineWatch reports an acquisition that stands behind others of its process as a call to Redis, but only while those get no
// grants. So its activity does not time out if Redis hangs, and a long line that moves costs no heartbeats.
type lineWatch struct {
	grants    uint64 // of the line, at the last check
	endCall   func() // nil unless a call is reported
	isStopped bool
}

func (w *lineWatch) check(ctx context.Context, grants uint64) {
	switch {
	case grants != w.grants:
		w.grants = grants
		w.end()
	case w.endCall == nil && !w.isStopped:
		w.endCall = outage.Begin(ctx)
	}
}

// stop ends the watch for good. After a refusal, the acquisition waits for a holder, and not for Redis.
func (w *lineWatch) stop() {
	w.end()
	w.isStopped = true
}

func (w *lineWatch) end() {
	if w.endCall != nil {
		w.endCall()
		w.endCall = nil
	}
}
