package notifier

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// A stream is no workflow, but SubscribeAll of every release needs the index to find one whose messages it has missed. So a
// stream is in the set of ended workflows, as if it ended soon after its last event. Its score has a fraction, by which
// lists skip it.

// listStreamsEvery is how often a growing stream gets a new score. That score lies as far in the future.
const listStreamsEvery = time.Minute

func listedStream(id string) redis.Z {
	member := listedAt(time.Now().Add(listStreamsEvery), id)
	member.Score += 0.5
	return member
}

// isEnd reports whether a score in the set of ended workflows is that of a workflow. A missing member has 0.
func isEnd(score float64) bool { return score > 0 && score == math.Floor(score) }

// listedStreams has the streams that need no new score yet. The zero value is empty.
type listedStreams struct {
	ids   map[string]bool
	until time.Time
}

func (s *listedStreams) add(id string) (isNew bool) {
	if now := time.Now(); now.After(s.until) {
		*s = listedStreams{ids: make(map[string]bool), until: now.Add(listStreamsEvery)}
	}
	isNew = !s.ids[id]
	s.ids[id] = true
	return isNew
}

// listStreams adds streams to the index. It skips ids that have an end: to an append, a packed log looks like a stream.
func (l *eventLog) listStreams(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	scores, err := l.client.ZMScore(ctx, l.space.Ended(), ids...).Result()
	if err != nil {
		return err
	}
	var members []redis.Z
	for i, id := range ids {
		if !isEnd(scores[i]) {
			members = append(members, listedStream(id))
		}
	}
	pipe := l.client.Pipeline()
	addToSet(ctx, pipe, l.space.Ended(), members, endedFor)
	_, err = pipe.Exec(ctx)
	return err
}

// endedSince is the query for up to limit members of the set of ended workflows, the newest first.
func (l *eventLog) endedSince(since time.Time, limit int) redis.ZRangeArgs {
	from := strconv.FormatInt(since.UnixMilli(), 10)
	return redis.ZRangeArgs{Key: l.space.Ended(), ByScore: true, Start: "+inf", Stop: from, Rev: true, Count: int64(limit)}
}

// splitEnded splits the reply to a query of endedSince, whose limit then applies to each part. It reads further if streams
// have taken the place of workflows.
func (l *eventLog) splitEnded(ctx context.Context, query redis.ZRangeArgs, reply *redis.ZSliceCmd) (workflows, streams []string, err error) {
	for limit := int(query.Count); ; workflows, streams = nil, nil {
		for _, member := range reply.Val() {
			if id, _ := member.Member.(string); isEnd(member.Score) {
				workflows = append(workflows, id)
			} else {
				streams = append(streams, id)
			}
		}
		if reply.Err() != nil || len(workflows) >= limit || len(reply.Val()) < int(query.Count) {
			return workflows[:min(len(workflows), limit)], streams[:min(len(streams), limit)], reply.Err()
		}
		query.Count *= 4
		reply = l.client.ZRangeArgsWithScores(ctx, query)
	}
}
