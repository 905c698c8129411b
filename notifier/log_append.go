package notifier

import (
	"context"
	_ "embed"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

//go:embed log_append.lua
var appendScript string

var appendDigest = redis.NewScript(appendScript).Hash()

// noRetry is a command that go-redis does not repeat by itself: if the first reply was lost, the second one would
// not say that a run begins.
type noRetry struct{ *redis.Cmd }

// NoRetry implements redis.Cmder.
func (noRetry) NoRetry() bool { return true }

// appended is what became of a batch.
type appended struct {
	lastID int64
	begun  bool  // the index needs an entry: a run begins, or the last one is old
	err    error // after one that means an outage, it is unknown whether Redis executed the append
}

// append runs appendScript for each batch, all in one round trip.
func (l *eventLog) append(ctx context.Context, batches []*batch) []appended {
	cmds := make([]*redis.Cmd, len(batches))
	for i, b := range batches {
		cmds[i] = l.appendCommand(ctx, "evalsha", appendDigest, b)
	}
	l.process(ctx, cmds)
	var again []*redis.Cmd // with the script's text, for a server that does not know it
	for i, b := range batches {
		if redis.HasErrorPrefix(cmds[i].Err(), "NOSCRIPT") {
			cmds[i] = l.appendCommand(ctx, "eval", appendScript, b)
			again = append(again, cmds[i])
		}
	}
	l.process(ctx, again)

	results := make([]appended, len(batches))
	allSucceeded := true
	for i, cmd := range cmds {
		reply, err := cmd.Int64Slice()
		if err != nil {
			results[i].err = l.reload(ctx, err)
			allSucceeded = false
			continue
		}
		lastID, tasks, begun := reply[0], reply[1], reply[2]
		results[i] = appended{lastID: lastID, begun: begun == 1}
		if tasks > int64(l.tasks) {
			_ = l.prune(ctx, batches[i].workflowID) // the append of the next new task tries again
		}
	}
	l.permitted.Store(allSucceeded)
	return results
}

// process sends commands in one round trip, and never repeats them. Each has its own reply or error afterwards.
func (l *eventLog) process(ctx context.Context, cmds []*redis.Cmd) {
	var err error
	if len(cmds) == 1 {
		err = l.client.Process(ctx, noRetry{cmds[0]})
	} else {
		pipe := l.client.Pipeline()
		for _, cmd := range cmds {
			_ = pipe.Process(ctx, noRetry{cmd}) // only queues it
		}
		_, err = pipe.Exec(ctx)
	}
	for _, cmd := range cmds {
		if cmd.Val() == nil && cmd.Err() == nil { // a hook of the client has ended the pipeline
			cmd.SetErr(err)
		}
	}
}

// appendCommand returns the call of appendScript for a batch: eval with the script, or evalsha with its digest.
func (l *eventLog) appendCommand(ctx context.Context, command, script string, b *batch) *redis.Cmd {
	k := l.space.Events(b.workflowID)
	// The ids of a new log begin at the current time in µs. So they are higher than those of a log
	// that was lost, and still exact as numbers in JavaScript.
	seed := time.Now().UnixMicro()
	publish := "publish"
	if l.sharded {
		publish = "spublish"
	}
	// The time to live is longer than the retention, so that few appends have to extend it.
	timeToLive := l.retention + min(time.Hour, l.retention/8)
	checkPermissions := !l.permitted.Load()
	args := []any{
		command, script, 5, k.Seq, k.Epoch, k.Log, k.Snapshot, k.Details,
		publish, k.Channel, seed, newEpoch(seed), l.length, l.retention.Milliseconds(), timeToLive.Milliseconds(), checkPermissions,
	}
	scores := scoreArguments(b.entries)
	for i, e := range b.entries {
		args = append(args, e.encode(), e.RunID, scores[i], e.TaskKey())
	}
	cmd := redis.NewCmd(ctx, args...)
	cmd.SetFirstKeyPos(3)
	return cmd
}

// scoreArguments tells appendScript how each entry changes the snapshot. A status does not change it if a
// newer one of its task follows. That saves Redis four commands, for most events of a short activity.
func scoreArguments(entries []*entry) []string {
	arguments := make([]string, len(entries))
	highest := make(map[string]int64) // by task key: the score of the statuses that follow
	for i, e := range slices.Backward(entries) {
		task, score := e.TaskKey(), scoreOf(&e.Event)
		switch {
		case e.Kind == KindProgress:
			arguments[i] = "p"
		case e.Kind == KindStatus && score >= highest[task]:
			arguments[i] = strconv.FormatInt(score, 10)
			highest[task] = score
		}
	}
	return arguments
}

// newEpoch returns the epoch of a new log. It begins with the seed, the number before the first id,
// so that readers can see whether the first entries have been trimmed.
func newEpoch(seed int64) string {
	return strconv.FormatInt(seed, 10) + "-" + strconv.FormatUint(rand.Uint64(), 36)
}

// firstID returns the first id of an epoch. It reports false if the epoch has another format.
func firstID(epoch string) (int64, bool) {
	seed, _, ok := strings.Cut(epoch, "-")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseInt(seed, 10, 64)
	return n + 1, err == nil
}
