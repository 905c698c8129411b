package locking

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

// checkLineEvery is the interval of lineWatch.check.
const checkLineEvery = 100 * time.Millisecond

// lineWatch keeps an activity from timing out while its Acquire is queued behind other Acquire calls of this process.
// It reports that wait to the activity through package outage. While the calls ahead get no grants, Redis may be
// hanging, so lineWatch then also reports a Redis call in progress. The zero value is a stopped watch.
type lineWatch struct {
	grants   uint64 // the local queue's count of granted leases at the last check
	endLine  func() // ends the reported wait; nil if the watch is stopped
	endStall func() // ends the reported Redis call; nil if there is none

	endQuarantine func() // see noteQuarantine; stop does not affect it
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

// stop ends the watch. Call it after a refusal too, because the acquisition then waits for a holder, and not for
// Redis.
func (w *lineWatch) stop() {
	w.noteProgress()
	if !w.isStopped() {
		w.endLine()
		w.endLine = nil
	}
}

// noteQuarantine reports a Redis call in progress for as long as restarted masters grant no locks.
func (w *lineWatch) noteQuarantine(ctx context.Context, isInQuarantine bool) {
	switch {
	case isInQuarantine && w.endQuarantine == nil:
		w.endQuarantine = outage.Begin(ctx)
	case !isInQuarantine && w.endQuarantine != nil:
		w.endQuarantine()
		w.endQuarantine = nil
	}
}
