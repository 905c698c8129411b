package notifier

import (
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/notifier/internal/reclaim"
)

// newMemoryGuard returns the guard that keeps the sink's event logs from filling Redis. For a sink other than Redis,
// the guard admits everything.
func newMemoryGuard(s sink, tel *telemetry.Telemetry) *reclaim.Guard {
	log, isRedis := s.(*eventLog)
	if !isRedis {
		return reclaim.NewGuard(reclaim.Redis{}, tel)
	}
	logsOn := func(master redis.UniversalClient) reclaim.Logs { return masterLogs{log: log, master: master} }
	return reclaim.NewGuard(reclaim.Redis{Client: log.client, Space: log.space, Sharded: log.sharded, LogsOn: logsOn}, tel)
}

// bytesOf estimates the memory that batches take in Redis.
func bytesOf(batches []*batch) (bytes int) {
	for _, b := range batches {
		for _, e := range b.entries {
			bytes += reclaim.EntryBytes + len(e.Data) + len(e.Reason)
		}
	}
	return bytes
}
