package notifier

import (
	"math"
	"time"

	"github.com/redis/go-redis/v9"
)

// A stream is no workflow, but SubscribeAll of every release needs the index to find one whose messages it has missed. So a
// stream is in the set of active workflows, where releases up to 0.12 have it. In the set of ended ones, it would displace
// workflows from what those releases read. Its score has a fraction, by which lists skip it.

// streamsBehind is by how much the score of a stream lies in the past. So a stream neither ranks above a workflow that has
// just started, nor replaces its score if both have the same id.
const streamsBehind = 15 * time.Minute

func listedStream(id string, retention time.Duration) redis.Z {
	member := listedAt(time.Now().Add(-min(streamsBehind, retention/4)), id)
	member.Score += 0.5
	return member
}

func isScoreOfStream(score float64) bool { return score != math.Floor(score) }

// workflowsOf returns the ids of the members that are no streams.
func workflowsOf(members []redis.Z) []string {
	ids := make([]string, 0, len(members))
	for _, member := range members {
		if id, _ := member.Member.(string); !isScoreOfStream(member.Score) {
			ids = append(ids, id)
		}
	}
	return ids
}
