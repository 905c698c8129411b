package notifier

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/memory"
)

const (
	// sampleSize limits the logs that are compared with each other. If there are more, a sweep takes the oldest quarter
	// of each sample.
	sampleSize = 10_000
	// scansPerBatch is the number of SCAN commands, about 10,000 keys, whose logs are compared while new events wait.
	scansPerBatch = 10
)

// logScanner finds the logs of one master for a round. It is not safe for concurrent use.
//
// Scanning a million keys of a busy Redis takes longer than publishers can buffer their events. So while new events wait,
// every scan also frees memory as it goes; see relieve.
type logScanner struct {
	*reclaimer
	elapsed  time.Duration // in looking for logs
	freed    int64         // bytes, by relieve
	isUrgent bool          // the memory has reached memory.HoldFrom, and has not fallen by the margin since
}

// sample returns the next logs that a step is for. hasAll means that there are no others.
func (s *logScanner) sample(ctx context.Context, step reclaimStep, cursor *uint64) (logs []logInfo, hasAll bool, err error) {
	found := make(map[string]logInfo) // by workflow id
	for err == nil && !hasAll && len(found) < s.guard.sampleSize {
		fromStart := *cursor == 0
		err = s.scan(ctx, cursor, step.onlyUnpacked, func(log logInfo) (more bool) {
			if step.frees(log) > 0 {
				found[log.workflowID] = log
			}
			return len(found) < s.guard.sampleSize
		})
		hasAll = fromStart && *cursor == 0
	}
	return slices.Collect(maps.Values(found)), hasAll, err
}

// measure estimates the bytes of all logs. It stops once it has found enough.
func (s *logScanner) measure(ctx context.Context, enough int64) (bytes int64, err error) {
	const onlyUnpacked = false
	err = s.scan(ctx, new(uint64), onlyUnpacked, func(log logInfo) (more bool) {
		bytes += log.bytes
		return bytes < enough
	})
	return bytes, err
}

// scan visits the logs from a cursor on, and advances the cursor. With onlyUnpacked, it may skip packed logs.
func (s *logScanner) scan(ctx context.Context, cursor *uint64, onlyUnpacked bool, visit func(logInfo) (more bool)) error {
	var visitedBytes int64
	for more := true; more; {
		s.updateUrgency()
		logs, err := s.nextBatch(ctx, cursor, onlyUnpacked)
		more = *cursor != 0
		// After the last batch, the exact order costs no further time. A small Redis has only that batch.
		if err == nil && more && s.mayRelieve(visitedBytes) {
			logs, err = s.relieve(ctx, logs)
		}
		if err != nil {
			return err
		}
		for _, log := range logs {
			visitedBytes += log.bytes
			more = visit(log) && more
		}
	}
	return nil
}

func (s *logScanner) updateUrgency() {
	threshold := memory.HoldFrom
	if s.isUrgent {
		threshold -= margin
	}
	s.isUrgent = s.master.Last().Share() >= threshold && !s.last.Load().IsCache
}

// nextBatch returns the next logs, and advances the cursor.
func (s *logScanner) nextBatch(ctx context.Context, cursor *uint64, onlyUnpacked bool) (batch []logInfo, err error) {
	began := time.Now()
	defer func() { s.elapsed += time.Since(began) }()
	for range scansPerBatch {
		if err := s.turn.renew(ctx); err != nil {
			return nil, err
		}
		logs, next, err := s.logs.scan(ctx, *cursor, onlyUnpacked && !s.isUrgent)
		if err != nil {
			return nil, err
		}
		batch = append(batch, logs...)
		*cursor = next
		if next == 0 || !s.isUrgent {
			break
		}
	}
	return batch, nil
}

// mayRelieve reports whether a scan that has left logs of this size in Redis may drop events. Those logs have to show
// that events keep their share of an evicting Redis, and that the round need not wait for the end of a spike.
func (s *logScanner) mayRelieve(visitedBytes int64) bool {
	usage := s.master.Last()
	minBytes := usage.Used - usage.Limit
	if usage.Evicts {
		minBytes = usage.Bytes(sparedShare)
	}
	return s.isUrgent && visitedBytes >= minBytes
}

// relieve compacts the logs of a batch, and deletes the older half of its successes, as far as new events need room. It
// returns the logs that are left. Failures and running workflows are not deleted before a scan has compared them all.
func (s *logScanner) relieve(ctx context.Context, batch []logInfo) (left []logInfo, err error) {
	relief := newSweep(s.reclaimer, s.master.Last(), memory.HoldFrom)
	compact := compactStep(s.logs, relief.usage)
	compactable, others := partition(batch, func(log logInfo) bool { return compact.frees(log) > 0 })
	slices.SortFunc(compactable, compact.order)
	if _, err := relief.applyToFirst(ctx, compact, compactable); err != nil {
		return nil, err
	}

	successes, _ := partition(others, func(log logInfo) bool { return log.hasEnded() && !log.hasFailed() && !relief.isFresh(log) })
	slices.SortFunc(successes, oldestFirst)
	deleted, err := relief.applyToFirst(ctx, deleteEndedStep(s.logs), successes[:(len(successes)+1)/2])
	if err != nil {
		return nil, err
	}
	s.freed += relief.freed

	deletedIDs := workflowIDsOf(deleted)
	others = slices.DeleteFunc(others, func(log logInfo) bool { return slices.Contains(deletedIDs, log.workflowID) })
	compacted, err := s.logs.inspect(ctx, workflowIDsOf(compactable))
	return append(others, compacted...), err
}

func workflowIDsOf(logs []logInfo) []string {
	ids := make([]string, len(logs))
	for i, log := range logs {
		ids[i] = log.workflowID
	}
	return ids
}
