package notifier

import (
	"context"
	"math"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file lists the streams of package compozy in the index of workflows. A stream is not a workflow, but
// SubscribeAll needs the index to find a stream whose messages it has missed.
//
// Streams are in the set of active workflows, where releases up to 0.12 expect them. Those releases read only the
// newest part of the set of ended workflows, so streams would displace real workflows there. A stream's score ends in
// .5, by which lists of workflows recognize and skip it.

// streamsBehind is how far a stream's score in the index is backdated, so that new workflows rank above streams.
const streamsBehind = 15 * time.Minute

// listStreams adds streams to the index. It skips the ids that are listed as workflows, because the caller can
// mistake a workflow for a stream, for example if the reply to an append was lost.
func (l *eventLog) listStreams(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	score := float64(time.Now().Add(-min(streamsBehind, l.retention/4)).UnixMilli()) + 0.5
	listed, err := l.client.ZMScore(ctx, l.space.Active(), ids...).Result()
	if err != nil {
		return err
	}
	add := redis.ZAddArgs{GT: true} // GT keeps the higher score if the id was just listed as a workflow
	for i, id := range ids {
		if listed[i] == 0 || isScoreOfStream(listed[i]) {
			add.Members = append(add.Members, redis.Z{Score: score, Member: id})
		}
	}
	pipe := l.client.Pipeline()
	addToSet(ctx, pipe, l.space.Active(), add, l.retention)
	_, err = pipe.Exec(ctx)
	return err
}

func isScoreOfStream(score float64) bool { return score != math.Floor(score) }

// workflowsOf returns the ids of the members that are not streams.
func workflowsOf(members []redis.Z) []string {
	ids := make([]string, 0, len(members))
	for _, member := range members {
		if id, _ := member.Member.(string); !isScoreOfStream(member.Score) {
			ids = append(ids, id)
		}
	}
	return ids
}
