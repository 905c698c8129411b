package notifier

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// A stream is no workflow, but SubscribeAll of every release needs the index to find one whose messages it has missed. So a
// stream is in the set of ended workflows. Its score lies in the future, where lists do not look.
const (
	// streamsAhead is added to the score of a stream. Half of it separates streams from workflows, since clocks differ.
	streamsAhead = 2 * time.Hour
	// listStreamsEvery is how often a growing stream gets a new score.
	listStreamsEvery = time.Minute
	// maxStreams leaves room for workflows among the highest 10,000 members, which are all that releases up to 0.12 read.
	maxStreams = 9000
)

// afterEnds returns a time between the scores of ended workflows and those of streams.
func afterEnds() time.Time { return time.Now().Add(streamsAhead / 2) }

// isEnd reports whether a score in the set of ended workflows is that of a workflow. A missing member has 0.
func isEnd(score float64) bool { return score > 0 && int64(score) < afterEnds().UnixMilli() }

func scoreAt(t time.Time) string { return strconv.FormatInt(t.UnixMilli(), 10) }

// recentlyEnded is the query for up to limit ended workflows, the newest first.
func (l *eventLog) recentlyEnded(limit int) redis.ZRangeArgs {
	from, to := scoreAt(time.Now().Add(-endedFor)), scoreAt(afterEnds())
	return redis.ZRangeArgs{Key: l.space.Ended(), ByScore: true, Start: to, Stop: from, Rev: true, Count: int64(limit)}
}

// streamsAndEnded is the query for all streams, and for the workflows that have ended since a time.
func (l *eventLog) streamsAndEnded(since time.Time) redis.ZRangeArgs {
	return redis.ZRangeArgs{Key: l.space.Ended(), ByScore: true, Start: "+inf", Stop: scoreAt(since), Rev: true, Count: maxStreams + maxWorkflows}
}

// addToEnded adds workflows or streams, and removes old ones. The set expires without additions, so no stream stays long
// enough to count as a workflow.
func (l *eventLog) addToEnded(ctx context.Context, pipe redis.Pipeliner, members []redis.Z) {
	if len(members) == 0 {
		return
	}
	addToSet(ctx, pipe, l.space.Ended(), members, endedFor)
	pipe.ZRemRangeByScore(ctx, l.space.Ended(), scoreAt(afterEnds()), scoreAt(time.Now().Add(streamsAhead-endedFor)))
}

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
			members = append(members, listedAt(time.Now().Add(streamsAhead), id))
		}
	}
	pipe := l.client.Pipeline()
	l.addToEnded(ctx, pipe, members)
	surplus := pipe.ZRangeArgsWithScores(ctx, redis.ZRangeArgs{Key: l.space.Ended(), Start: maxStreams, Stop: maxStreams, Rev: true})
	if _, err := pipe.Exec(ctx); err != nil || len(surplus.Val()) == 0 {
		return err
	}
	listed := time.UnixMilli(int64(surplus.Val()[0].Score)) // if that is the end of a workflow, the range is empty
	return l.client.ZRemRangeByScore(ctx, l.space.Ended(), scoreAt(afterEnds()), scoreAt(listed)).Err()
}
