package notifier

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// progressField is the prefix of the fields in the details hash that hold the last progress of a task.
const progressField = "p:"

// view is the content of a log at one moment.
type view struct {
	epoch   string            // "" when there is no log
	seq     int64             // id of the newest entry
	bodies  []string          // the newest entries, in the order of the log
	states  []*entry          // the states in the snapshot that are older than these, in the order of their times
	details map[string]string // bodies of the snapshot by field
}

// position is the place after an entry of a log. The zero value is the place before the first entry of a log that
// does not exist yet.
type position struct {
	epoch string
	id    int64
	body  string // of the entry, if known. If the log has another body under this id, it has lost its end
}

// first returns the id of the oldest entry in the view. The ids of a log have no holes, so the k-th
// entry from its end has the id seq-k+1.
func (v *view) first() int64 { return v.seq - int64(len(v.bodies)) + 1 }

// end returns the position after the newest entry.
func (v *view) end() position {
	at := position{epoch: v.epoch, id: v.seq}
	if len(v.bodies) > 0 {
		at.body = v.bodies[len(v.bodies)-1]
	}
	return at
}

// extent says how much of a log to read.
type extent struct {
	newest   int // number of entries; 0 for all
	snapshot bool
}

var (
	wholeLog  = extent{snapshot: true}
	lastEntry = extent{newest: 1}
)

// read reads a log in one transaction.
func (l *eventLog) read(ctx context.Context, workflowID string, part extent) (*view, error) {
	k := l.space.Events(workflowID)
	pipe := l.client.TxPipeline()
	epoch := pipe.Get(ctx, k.Epoch)
	seq := pipe.Get(ctx, k.Seq)
	bodies := pipe.LRange(ctx, k.Log, int64(-part.newest), -1)
	var scores *redis.ZSliceCmd
	var details *redis.MapStringStringCmd
	if part.snapshot {
		scores = pipe.ZRangeWithScores(ctx, k.Snapshot, 0, -1)
		details = pipe.HGetAll(ctx, k.Details)
	}
	cmds, err := pipe.Exec(ctx)
	err = rediserr.PipelineError(err, cmds)
	if err != nil {
		return nil, l.reload(ctx, err)
	}

	v := &view{epoch: epoch.Val(), bodies: bodies.Val()}
	v.seq, _ = strconv.ParseInt(seq.Val(), 10, 64) // absent: 0
	// If Redis has evicted one of the two, the next append begins another log.
	if v.seq == 0 || v.epoch == "" {
		v.epoch = ""
		v.bodies = nil
	}
	if part.snapshot {
		v.details = details.Val()
		v.addStates(scores.Val())
	}
	return v, nil
}

// addStates decodes the last status and progress of each task in the snapshot, unless the entry is among the bodies.
func (v *view) addStates(scores []redis.Z) {
	inLog := make(map[string]bool, len(v.bodies))
	for _, body := range v.bodies {
		inLog[body] = true
	}
	for _, z := range scores {
		task := fmt.Sprint(z.Member)
		statusField := strconv.FormatInt(int64(z.Score), 10) + ":" + task
		for _, field := range []string{statusField, progressField + task} {
			body, found := v.details[field]
			if !found || inLog[body] {
				continue
			}
			if e, err := decode(body); err == nil {
				v.states = append(v.states, e)
			}
		}
	}
	slices.SortStableFunc(v.states, func(a, b *entry) int { return a.Time.Compare(b.Time) })
}
