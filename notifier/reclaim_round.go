package notifier

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// margin is the share of the limit by which a round goes below its threshold, and by which the memory has to grow
	// before the next round. So the cost of scanning is spread over many workflows, whatever the size of Redis.
	margin = 0.02
	// sparedShare is the share of an evicting Redis that events may always take. Others may keep it full as their cache.
	sparedShare = 0.05
	// tripShare is the share of the limit that one round trip may carry. Redis counts its buffers as memory in use.
	tripShare = 0.005
	// maxTripBytes limits a round trip to a large Redis.
	maxTripBytes = 4 << 20
	// readingTime is how long subscribers have to read the last event of a log before it is deleted.
	readingTime = 5 * time.Second
	// sampleSize limits the logs that are compared with each other. If there are more, a round takes the oldest quarter
	// of each sample.
	sampleSize = 10_000
)

// round reclaims the memory of one master once. It is not safe for concurrent use.
type round struct {
	*reclaimer
	usage     memory.Usage
	cursors   cursors
	scanning  time.Duration // spent in looking for logs
	goal      int64         // bytes in use at which the round stops
	allowance int64         // bytes that it may still free
	pending   int64         // bytes of the logs that are next, but within readingTime
	passed    int64         // bytes of such logs for which the round does not wait
	since     time.Time     // see roundResult
}

// cursors has the position of SCAN for each step. They outlive a round, so that all logs get their turn in a sample.
type cursors struct{ Pack, Ended, Long, Silent uint64 }

// roundStep is one way to free memory.
type roundStep struct {
	action       string // in metrics
	cursor       *uint64
	onlyUnpacked bool
	frees        func(logInfo) int64 // bytes; 0 if the step is not for this log
	order        func(a, b logInfo) int
	apply        func(context.Context, []logInfo) (done []logInfo, err error)
}

// run packs logs and, if that is not enough, gives up events.
func (r *round) run(ctx context.Context) (result roundResult, err error) {
	result.Threshold = thresholdOf(r.usage)
	r.goal = r.usage.Bytes(memory.PackFrom - margin)
	r.allowance = math.MaxInt64
	err = r.take(ctx, roundStep{
		action: telemetry.LogPacked, cursor: &r.cursors.Pack, onlyUnpacked: true, frees: r.ifPackable, order: oldestFirst, apply: r.logs.pack,
	})
	if err == nil && result.Threshold >= memory.DeleteFrom {
		err = r.giveUp(ctx, &result)
	}

	result.Threshold = min(result.Threshold, thresholdOf(r.usage))
	if r.usage.Share() >= memory.DeleteFrom-2*margin {
		result.Since = r.since
	}
	result.Used = r.usage.Used
	result.Cursors = r.cursors
	result.Pause = max(result.Pause, pauseFactor*r.scanning, minPause)
	return result, err
}

// giveUp deletes and shortens logs, and adds to the result how far that has got.
func (r *round) giveUp(ctx context.Context, result *roundResult) error {
	r.goal = r.usage.Bytes(memory.DeleteFrom - margin)
	needed := r.usage.Used - r.goal // what arrives from now on is for the next round, which packs it first
	if needed <= 0 {
		return nil
	}
	r.since = cmp.Or(r.since, time.Now())
	spared := r.usage.Bytes(sparedShare)
	events, err := r.measure(ctx, spared+needed)
	if err != nil {
		return err
	}
	r.allowance = needed
	switch isNews := r.last.Load().Threshold < memory.DeleteFrom; {
	case r.usage.Evicts:
		r.allowance = min(needed, events-spared)
		result.IsCache = r.usage.Used-events+spared >= r.usage.Bytes(memory.HoldFrom-margin)
	case events < spared && isNews && result.Threshold < memory.HoldFrom:
		// The workers of a larger namespace may be about to make room. This one would give up all that it has.
		result.Pending, result.Pause = true, r.guard.readingTime
		return nil
	}
	mayReachGoal := r.allowance == needed

	for _, s := range []roundStep{
		{action: telemetry.LogDeleted, cursor: &r.cursors.Ended, frees: ifEnded, order: failuresLast, apply: r.logs.delete},
		{action: telemetry.LogShortened, cursor: &r.cursors.Long, onlyUnpacked: true, frees: ifLong, order: oldestFirst, apply: r.logs.shorten},
		{action: telemetry.LogDeleted, cursor: &r.cursors.Silent, frees: ifNotEnded, order: oldestFirst, apply: r.logs.delete},
	} {
		if err := r.take(ctx, s); err != nil {
			return err
		}
	}

	result.Stuck = r.excess() > r.passed
	result.Pending = r.pending > 0 || r.passed > 0 && r.excess() > 0
	if mayReachGoal && !result.Stuck && !result.Pending {
		result.Threshold = memory.PackFrom // if the memory is still above DeleteFrom, the next round starts immediately
	}
	return nil
}

// excess returns how many more bytes the round has to free.
func (r *round) excess() int64 { return min(r.usage.Used-r.goal, r.allowance) - r.pending }

// take applies a step to logs in its order, until there is no excess or no log left.
func (r *round) take(ctx context.Context, s roundStep) error {
	for r.excess() > 0 {
		logs, hasAll, err := r.sample(ctx, s)
		if err != nil {
			return err
		}
		slices.SortFunc(logs, s.order)
		if !hasAll {
			logs = logs[:len(logs)/4]
		}
		changed, err := r.applyToFirst(ctx, s, logs)
		if err != nil || hasAll || !changed {
			return err
		}
	}
	return nil
}

// sample returns the next logs that a step is for. hasAll means that there are no others.
func (r *round) sample(ctx context.Context, s roundStep) (logs []logInfo, hasAll bool, err error) {
	found := make(map[string]logInfo) // by workflow id
	for err == nil && !hasAll && len(found) < r.guard.sampleSize {
		fromStart := *s.cursor == 0
		err = r.scan(ctx, s.cursor, s.onlyUnpacked, func(log logInfo) (more bool) {
			if s.frees(log) > 0 {
				found[log.workflowID] = log
			}
			return len(found) < r.guard.sampleSize
		})
		hasAll = fromStart && *s.cursor == 0
	}
	return slices.Collect(maps.Values(found)), hasAll, err
}

// measure estimates the bytes of all logs. It stops once it has found enough.
func (r *round) measure(ctx context.Context, enough int64) (bytes int64, err error) {
	const onlyUnpacked = false
	err = r.scan(ctx, new(uint64), onlyUnpacked, func(log logInfo) (more bool) {
		bytes += log.bytes
		return bytes < enough
	})
	return bytes, err
}

// scan visits the logs from a cursor on, and advances it.
func (r *round) scan(ctx context.Context, cursor *uint64, onlyUnpacked bool, visit func(logInfo) (more bool)) error {
	began := time.Now()
	defer func() { r.scanning += time.Since(began) }()
	for more := true; more; {
		if err := r.turn.renew(ctx); err != nil {
			return err
		}
		logs, next, err := r.logs.scan(ctx, *cursor, onlyUnpacked)
		if err != nil {
			return err
		}
		*cursor = next
		more = next != 0
		for _, log := range logs {
			more = visit(log) && more
		}
	}
	return nil
}

// applyToFirst applies a step to as many of the first logs as the excess requires.
func (r *round) applyToFirst(ctx context.Context, s roundStep, logs []logInfo) (changed bool, err error) {
	for len(logs) > 0 && r.excess() > 0 {
		var trip []logInfo
		trip, logs = r.cutTrip(s, logs)
		if len(trip) == 0 {
			break
		}
		if err := r.turn.renew(ctx); err != nil {
			return changed, err
		}
		done, err := s.apply(ctx, trip)
		if err != nil {
			return changed, err
		}
		for _, log := range done {
			r.allowance -= s.frees(log)
			r.guard.count(s.action)
			changed = true
		}
		r.usage.Used = r.master.Read(ctx).Used
	}
	return changed, nil
}

// cutTrip returns the logs for the next round trip, and those that follow.
func (r *round) cutTrip(s roundStep, logs []logInfo) (trip, rest []logInfo) {
	most := min(r.usage.Bytes(tripShare), maxTripBytes)
	var bytes int64
	for len(logs) > 0 && len(trip) < logsPerTrip && bytes < min(most, r.excess()) {
		log := logs[0]
		logs = logs[1:]
		isFresh := time.Since(log.lastChange()).Abs() < r.guard.readingTime || r.ifPackable(log) > 0
		if s.action == telemetry.LogDeleted && isFresh {
			r.postpone(log)
			continue
		}
		trip = append(trip, log)
		bytes += s.frees(log)
	}
	return trip, logs
}

// postpone notes a log that subscribers may still be reading. Usually the round waits for it, and gives up nothing that
// is worth more. But if new logs keep coming and hold up events, that wait would never end.
func (r *round) postpone(log logInfo) {
	if r.usage.Share() >= memory.HoldFrom && log.lastEvent.After(r.since) {
		r.passed += log.bytes
		return
	}
	r.pending += log.bytes
}

// ifPackable leaves out a log that is so large that reading it could fill Redis.
func (r *round) ifPackable(log logInfo) int64 {
	room := max((r.usage.Limit-r.usage.Used)/2, r.usage.Bytes(margin))
	if log.entries == 0 || log.bytes > min(room, maxPackedBytes) {
		return 0
	}
	return ifEnded(log)
}

func ifEnded(log logInfo) int64 {
	if !log.end.Terminal() {
		return 0
	}
	return log.bytes
}

func ifNotEnded(log logInfo) int64 { return log.bytes - ifEnded(log) }

func ifLong(log logInfo) int64 {
	if log.end.Terminal() {
		return 0
	}
	return max(log.entries-shortLog, 0) * log.entryBytes
}

func oldestFirst(a, b logInfo) int { return a.lastEvent.Compare(b.lastEvent) }

func failuresLast(a, b logInfo) int {
	rank := func(log logInfo) int {
		if log.end.Failure() {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), oldestFirst(a, b))
}
