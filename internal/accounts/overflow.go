package accounts

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// Redis decodes and encodes a whole state in each operation, so the state must not grow with the fleet. account.lua
// therefore lists at most maxListed processes in state.Lines, and as many in state.Retrying. It moves further processes
// to a sorted set for each of those fields, which is called an overflow. An overflow only counts waiters: no grant
// depends on it, and workers of version 0.8.0 do not know it.
//
// Each member of an overflow is the id of a process. The member's score is the last Unix second in which the entry is
// valid, times scoreBase, plus the number of the process's waiters. For example, 1796126403000012 means 12 waiters.
// With this encoding, one range of scores has all expired entries.
const (
	// maxListed is the most waiting processes that a state lists. They add about 700 bytes to the state, which is as
	// much as its other fields take.
	maxListed = 8
	scoreBase = 1_000_000
)

// overflow is the pending reply to a query for the waiting processes that a state had no room to list.
type overflow struct{ reply *redis.ZSliceCmd }

func queryOverflow(ctx context.Context, pipe redis.Pipeliner, name string, now time.Time) overflow {
	valid := &redis.ZRangeBy{Min: strconv.FormatInt(now.Unix()*scoreBase, 10), Max: "+inf"}
	return overflow{pipe.ZRangeByScoreWithScores(ctx, name, valid)}
}

// waiters returns the number of waiting requests by the id of their process. The map is empty if the query has failed.
func (o overflow) waiters() map[string]int {
	counts := make(map[string]int)
	for _, entry := range o.reply.Val() {
		process, _ := entry.Member.(string)
		counts[process] = int(int64(entry.Score) % scoreBase)
	}
	return counts
}

// addToLines adds the waiting processes of the overflow to s.Lines. The overflow stores no costs, so their requests are
// assumed to cost as much as the listed requests do on average.
func (o overflow) addToLines(s *state) {
	var mean cost
	for _, h := range s.Lines {
		mean = mean.plus(s.chargeFor(h.Cost), 1/float64(len(s.Lines)))
	}
	for process, count := range o.waiters() {
		if _, isListed := s.Lines[process]; !isListed {
			s.setLine(process, head{Cost: mean, Length: count})
		}
	}
}

// addToRetrying adds the processes of the overflow to s.Retrying, which counts the requests that back off after a
// rejection.
func (o overflow) addToRetrying(s *state) {
	s.Retrying = s.validRetrying()
	for process, count := range o.waiters() {
		if _, isListed := s.Retrying[process]; !isListed {
			s.Retrying[process] = retrying{Count: count, At: s.Clock}
		}
	}
}
