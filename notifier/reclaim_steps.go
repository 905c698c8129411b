package notifier

import (
	"cmp"
	"context"
	"slices"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// reclaimStep is one way to free memory. The steps of this file are in the order in which a round takes them.
type reclaimStep struct {
	onlyUnpacked bool                // the step is only for logs with unpacked entries
	frees        func(logInfo) int64 // estimates the bytes that the step frees in a log; 0 if the step does not apply
	order        func(a, b logInfo) int
	apply        func(context.Context, []logInfo) (done []logInfo, err error)
	action       func(logInfo) string // returns the label of the step in metrics
	deletes      bool                 // the step deletes logs, so it skips those that subscribers may still be reading
}

// compactStep packs the logs of ended workflows, which loses nothing, and then drops the statuses of earlier runs. Packing and
// dropping are one step, so that they share a scan.
func compactStep(m masterLogs, usage memory.Usage) reclaimStep {
	canPack := func(log logInfo) bool { return isPackable(log, usage) }
	return reclaimStep{
		onlyUnpacked: true,
		frees: func(log logInfo) int64 {
			if canPack(log) {
				return log.bytes
			}
			return log.earlierBytes
		},
		order: oldestFirstBut(logInfo.hasEarlierRuns),
		apply: func(ctx context.Context, logs []logInfo) ([]logInfo, error) {
			packable, others := partition(logs, canPack)
			withEarlierRuns, whole := partition(packable, logInfo.hasEarlierRuns)
			packed, packErr := m.pack(ctx, whole)
			packedNewest, packNewestErr := m.packNewestRuns(ctx, withEarlierRuns)
			pruned, pruneErr := m.prune(ctx, others)
			return slices.Concat(packed, packedNewest, pruned), cmp.Or(packErr, packNewestErr, pruneErr)
		},
		action: func(log logInfo) string {
			if log.hasEarlierRuns() {
				return telemetry.LogPruned
			}
			return telemetry.LogPacked
		},
	}
}

// deleteEndedStep deletes the logs of ended workflows, failures last.
func deleteEndedStep(m masterLogs) reclaimStep {
	return deleteStep(m, logInfo.hasEnded)
}

// shortenStep removes all but the newest entries from the logs of running workflows.
func shortenStep(m masterLogs) reclaimStep {
	return reclaimStep{
		onlyUnpacked: true,
		frees: func(log logInfo) int64 {
			if log.hasEnded() {
				return 0
			}
			return max(log.entries-shortLog, 0) * log.entryBytes
		},
		order:  oldestFirst,
		apply:  m.shorten,
		action: func(logInfo) string { return telemetry.LogShortened },
	}
}

// deleteSilentStep deletes the logs of running workflows, starting with the one that has been silent longest.
func deleteSilentStep(m masterLogs) reclaimStep {
	return deleteStep(m, func(log logInfo) bool { return !log.hasEnded() })
}

func deleteStep(m masterLogs, isFor func(logInfo) bool) reclaimStep {
	return reclaimStep{
		frees: func(log logInfo) int64 {
			if !isFor(log) {
				return 0
			}
			return log.bytes
		},
		order:   oldestFirstBut(logInfo.hasFailed),
		apply:   m.delete,
		action:  func(logInfo) string { return telemetry.LogDeleted },
		deletes: true,
	}
}

// isPackable reports whether a log has ended and has unpacked entries. It is false for a log that is so large that the
// reply to reading it could fill Redis.
func isPackable(log logInfo, usage memory.Usage) bool {
	room := max((usage.Limit-usage.Used)/2, usage.Bytes(margin))
	return log.hasEnded() && log.entries > 0 && log.bytes <= min(room, maxPackedBytes)
}

func oldestFirst(a, b logInfo) int { return a.lastEvent.Compare(b.lastEvent) }

// oldestFirstBut returns an order in which the logs for which isLast is true follow all others.
func oldestFirstBut(isLast func(logInfo) bool) func(a, b logInfo) int {
	return func(a, b logInfo) int {
		switch {
		case isLast(a) == isLast(b):
			return oldestFirst(a, b)
		case isLast(a):
			return 1
		}
		return -1
	}
}

func partition(logs []logInfo, matches func(logInfo) bool) (matching, others []logInfo) {
	for _, log := range logs {
		if matches(log) {
			matching = append(matching, log)
		} else {
			others = append(others, log)
		}
	}
	return matching, others
}
