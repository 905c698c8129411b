package locking

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

// checkLineEvery is the interval of lineWatch.check.
const checkLineEvery = 100 * time.Millisecond

// lineWatch reports that an acquisition waits behind others of its process, so that its activity does not time out. Only while
// those get no grants does it also report a call to Redis, which may hang. The zero value is stopped.
type lineWatch struct {
	grants   uint64 // of the line, at the last check
	endLine  func() // nil if it is stopped
	endStall func() // nil unless a call is reported
}

func watchLine(ctx context.Context, grants uint64) lineWatch {
	return lineWatch{grants: grants, endLine: outage.BeginLine(ctx)}
}

func (w *lineWatch) isStopped() bool { return w.endLine == nil }

func (w *lineWatch) check(ctx context.Context, grants uint64) {
	switch {
	case grants != w.grants:
		w.grants = grants
		w.noteProgress()
	case w.endStall == nil && !w.isStopped():
		w.endStall = outage.Begin(ctx)
	}
}

func (w *lineWatch) noteProgress() {
	if w.endStall != nil {
		w.endStall()
		w.endStall = nil
	}
}

// stop ends the watch. After a refusal, the acquisition waits for a holder, and not for Redis.
func (w *lineWatch) stop() {
	w.noteProgress()
	if !w.isStopped() {
		w.endLine()
		w.endLine = nil
	}
}
