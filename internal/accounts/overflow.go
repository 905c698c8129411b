package accounts

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// Redis decodes and encodes an account's whole state in each operation, so the state must not grow with the number of
// workers. account.lua therefore keeps at most maxListed processes in state.Lines, and as many in state.Retrying. It
// moves further processes to two sorted sets, one for each field. Such a set is called an overflow. An overflow only
// serves to count waiters: Redis never consults it to grant a request.
//
// Each member of such a sorted set is the id of a process. The member's score holds two numbers: the last Unix second
// in which the entry is valid, times scoreBase, plus the number of the process's waiting requests. For example,
// 1796126403000012 means 12 requests, valid until 1796126403. So all expired entries can be deleted by one range of
// scores.
const (
	// maxListed is the maximum number of processes in state.Lines, and in state.Retrying. That many waiting processes
	// add about 700 bytes to the stored state, which is as much as its other fields take.
	maxListed = 8
	scoreBase = 1_000_000
)

// overflow holds the reply to a pipelined Redis query. The query reads the waiting processes that are stored in a
// separate sorted set, because state.Lines or state.Retrying was full.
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

// addToLines adds to s.Lines the waiting processes that Redis stores separately because s.Lines was full. Redis keeps
// no costs for these processes, so each gets the average cost of the entries already in s.Lines.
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

// addToRetrying adds to s.Retrying the processes that Redis stores separately because s.Retrying was full. Each entry
// says how many requests of one process are backing off after a rejection.
func (o overflow) addToRetrying(s *state) {
	s.Retrying = s.validRetrying()
	for process, count := range o.waiters() {
		if _, isListed := s.Retrying[process]; !isListed {
			s.Retrying[process] = retrying{Count: count, At: s.Clock}
		}
	}
}
