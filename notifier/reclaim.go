package notifier

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/memory"
)

// When memory runs low, old events are dropped so that activities keep running. The package's comment has the rules. Each
// publisher has a reclaimer for each master:
//
//	reclaim.go        is a round due, given the readings of package memory?
//	reclaim_turn.go   one process at a time runs a round, and shares its result
//	reclaim_round.go  which steps run, and how much may they free?
//	reclaim_steps.go  what each step does, to which logs, and in which order
//	reclaim_sweep.go  applies steps until the memory is down to a goal
//	reclaim_scan.go   finds the logs
//	reclaim_logs.go   the commands and scripts
//
// Close to the limit, new events wait for a round (publisher_guard.go).

const (
	// pauseFactor is how many times longer than its scanning the pause after a round is, unless the memory grows.
	pauseFactor = 50
	minPause    = time.Second
	// minGrowth is more than the bytes by which the buffers of a connection vary.
	minGrowth = 64 << 10
	// maxPause is the time between two rounds while nothing is written.
	maxPause = 10 * time.Minute
)

// roundResult is what a round has achieved. Processes share it as JSON.
type roundResult struct {
	ID        string        `json:"id"`
	Used      int64         `json:"used"`      // bytes, at its end
	Threshold float64       `json:"threshold"` // the highest one for which it has done what it could
	Pause     time.Duration `json:"pause"`
	Since     time.Time     `json:"since,omitzero"` // when rounds began to drop events
	Cursors   cursors       `json:"cursors"`
	Pending   bool          `json:"pending"`    // it has left logs for a later round
	Stuck     bool          `json:"stuck"`      // even deleting those will not be enough
	IsCache   bool          `json:"cache"`      // others keep an evicting Redis full, so waiting for room is pointless
	StaysFull bool          `json:"stays_full"` // a round has waited for maxSpike in vain, so the next one need not wait

	at     time.Time // when it ended
	denied bool      // this process may not run the commands of a round
}

// cursors has the position of SCAN for each step. They outlive a round, so that all logs get their turn in a sample.
type cursors struct{ Pack, Ended, Long, Silent uint64 }

// thresholdOf returns the highest threshold for events that a master has reached, or 0.
func thresholdOf(usage memory.Usage) float64 {
	for _, threshold := range []float64{memory.HoldFrom, memory.DeleteFrom, memory.PackFrom} {
		if usage.Share() >= threshold {
			return threshold
		}
	}
	return 0
}

// reclaimer decides when the memory of one master needs a round.
type reclaimer struct {
	guard  *memoryGuard
	master *memory.Master
	logs   masterLogs
	last   atomic.Pointer[roundResult] // never nil

	// Only run uses these.
	turn          *turn
	writtenAtLast int64 // Master.Written when the last round started, or this process learned of it
	writtenAtOwn  int64 // the same for the last round of this process
}

func newReclaimer(g *memoryGuard, master *memory.Master) *reclaimer {
	turnKey, resultKey := g.log.space.Reclaim(master.Address)
	r := &reclaimer{
		guard:  g,
		master: master,
		logs:   masterLogs{log: g.log, master: master.Client},
		turn:   &turn{client: g.log.client, keys: []string{turnKey, resultKey}, process: newSource()},
	}
	r.last.Store(new(roundResult))
	return r
}

// run runs rounds when they are due, until ctx is done.
func (r *reclaimer) run(ctx context.Context) {
	var retry backoff.Backoff
	for ctx.Err() == nil {
		if wait := r.untilDue(r.master.Last()); wait > 0 {
			select {
			case <-time.After(wait):
			case <-r.master.Readings():
			case <-ctx.Done():
			}
			continue
		}
		if err := r.tryRound(ctx); err != nil {
			_ = retry.Wait(ctx) // the loop checks ctx
			continue
		}
		retry.Failures = 0
	}
}

// untilDue returns the time until the next round, if nothing changes.
func (r *reclaimer) untilDue(usage memory.Usage) time.Duration {
	last := r.last.Load()
	written := r.master.Written()
	grown := max(usage.Used-last.Used, written-r.writtenAtLast) // an evicting Redis that is full does not grow
	isHolding := usage.Share() >= memory.HoldFrom && !last.IsCache

	pause := maxPause
	switch {
	case usage.Share() < memory.PackFrom:
		return maxPause
	case last.denied:
	case thresholdOf(usage) > last.Threshold, grown >= max(usage.Bytes(margin), minGrowth):
		return 0
	case last.Pending && isHolding:
		pause = max(minPause, last.Pause/pauseFactor) // events wait for the next round
	case last.Pending, isHolding, written > r.writtenAtOwn:
		pause = min(last.Pause, maxPause)
	}
	return time.Until(last.at.Add(pause))
}

// tryRound runs a round, unless another process does so or has just done so.
func (r *reclaimer) tryRound(ctx context.Context) error {
	shared, hasTurn := r.turn.take(ctx)
	written := r.master.Written()
	if shared != nil && shared.ID != r.last.Load().ID {
		r.last.Store(shared)
		r.writtenAtLast = written
	}
	if !hasTurn {
		return errOthersTurn
	}
	usage := r.master.Read(ctx)
	if r.untilDue(usage) > 0 {
		r.turn.end(ctx, nil)
		return nil
	}

	result, err := newRound(r).run(ctx)
	if memory.IsUnsupported(ctx, err) {
		r.guard.warnDenied(err)
		r.last.Store(&roundResult{denied: true, at: time.Now()})
	}
	if err != nil {
		r.turn.end(ctx, nil)
		return err
	}
	result.ID, result.at = newSource(), time.Now()
	r.writtenAtLast, r.writtenAtOwn = written, written
	r.last.Store(&result)
	r.turn.end(ctx, &result)
	return nil
}
