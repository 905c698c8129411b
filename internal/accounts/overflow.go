package accounts

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// Redis decodes and encodes a whole state in each operation, so the state must not grow with the fleet. account.lua
// keeps maxListed processes in Lines and in Retrying, and moves the others to a sorted set each: the overflow.
// An overflow only counts waiters. No grant depends on it, and workers of version 0.8.0 do not know it.
//
// A member is the id of a process. Its score is the last Unix second in which the entry is valid, times scoreBase,
// plus the number of its waiters. So 1796126403000012 means 12 waiters, and one range of scores has all expired entries.
const (
	// maxListed processes add about 700 bytes to a state, which is as much as its other fields take.
	maxListed = 8
	scoreBase = 1_000_000
)

// overflow is the reply to a pipelined query for the valid entries of one overflow.
type overflow struct{ reply *redis.ZSliceCmd }

func queryOverflow(ctx context.Context, pipe redis.Pipeliner, name string, now time.Time) overflow {
	valid := &redis.ZRangeBy{Min: strconv.FormatInt(now.Unix()*scoreBase, 10), Max: "+inf"}
	return overflow{pipe.ZRangeByScoreWithScores(ctx, name, valid)}
}

// waiters returns the number of waiters by the id of their process. There are none if the query has failed.
func (o overflow) waiters() map[string]int {
	counts := make(map[string]int)
	for _, entry := range o.reply.Val() {
		process, _ := entry.Member.(string)
		counts[process] = int(int64(entry.Score) % scoreBase)
	}
	return counts
}

// addToLines adds the processes that a state does not list. Their requests are assumed to have the mean cost.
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

// addToRetrying adds the processes that a state does not list.
func (o overflow) addToRetrying(s *state) {
	s.Retrying = s.validRetrying()
	for process, count := range o.waiters() {
		if _, isListed := s.Retrying[process]; !isListed {
			s.Retrying[process] = retrying{Count: count, At: s.Clock}
		}
	}
}
