package notifier

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// appendScript appends events to the log, updates the snapshot, and publishes the events, each with its id. It
// returns the last id, the number of tasks in the snapshot, and 1 if a run begins or the time to live was
// extended. In that case it also returns the number of fields in the details, otherwise 0.
//
// It stores progress only for tasks in the snapshot. No reader would see other progress, since the first status
// of a task deletes it.
//
// Redis does not undo a script that ends with an error. So the script can check first whether the user may run
// its commands, and it publishes last: Redis allows PUBLISH also while it refuses writes. Commands that older
// versions did not need go through pcall for the same reason. Only a definite denial stops the append: if the
// check itself fails, the real commands decide. Redis 8.8 requires the right number of arguments in that check.
// It extends the time to live of a key when less than the retention is left, so also when the key is new.
//
//	KEYS: counter of ids, epoch, log, snapshot, details
//	ARGV: publish or spublish, channel, time in µs and epoch for a new log, length of the log,
//	      retention and time to live in ms, whether to check permissions, and for each event: its body, run id,
//	      score ("p" for progress, "" to leave the snapshot as it is) and task key
const appendScript = `
local call = redis.call
local function id(n)
	return string.format('%.0f', n)
end

if ARGV[8] == '1' and redis.acl_check_cmd then
	local needed = {
		{'incrby', KEYS[1], '1'}, {'pexpire', KEYS[1], '1'}, {'setnx', KEYS[2], ''},
		{'rpush', KEYS[3], ''}, {'ltrim', KEYS[3], '0', '-1'}, {'zadd', KEYS[4], '1', ''}, {'zcard', KEYS[4]},
		{'hset', KEYS[5], '', ''}, {'hdel', KEYS[5], ''}, {ARGV[1], ARGV[2], ''}}
	for _, command in ipairs(needed) do
		local answered, allowed = pcall(redis.acl_check_cmd, unpack(command))
		if answered and not allowed then
			return redis.error_reply('NOPERM this user may not run ' .. command[1] .. ' on the keys or channels of events')
		end
	end
end

local count, known = (#ARGV - 8) / 4, call('GET', KEYS[1])
local before = tonumber(known or ARGV[3])
call('INCRBY', KEYS[1], known and count or id(before + count))
call('SETNX', KEYS[2], ARGV[4])
local begun, bodies, last = false, {}, nil
for i = 1, count do
	local body, run, score, task = unpack(ARGV, 4 * i + 5, 4 * i + 8)
	bodies[i] = body
	if run ~= last then
		begun, last = redis.pcall('HSETNX', KEYS[5], 'r:' .. run, id(before + i)) ~= 0 or begun, run
	end
	if score == 'p' then
		if redis.pcall('ZMSCORE', KEYS[4], task)[1] ~= false then
			call('HSET', KEYS[5], 'p:' .. task, body)
		end
	elseif score ~= '' then
		local old = tonumber(redis.pcall('ZMSCORE', KEYS[4], task)[1] or 0)
		if old < tonumber(score) then
			call('ZADD', KEYS[4], 'GT', score, task)
			call('HDEL', KEYS[5], id(old) .. ':' .. task, 'p:' .. task)
		end
		if old <= tonumber(score) then
			call('HSET', KEYS[5], score .. ':' .. task, body)
		end
	end
end
if call('RPUSH', KEYS[3], unpack(bodies)) > tonumber(ARGV[5]) then
	call('LTRIM', KEYS[3], '-' .. ARGV[5], -1)
end
for _, key in ipairs(KEYS) do
	local left = redis.pcall('PTTL', key)
	if type(left) ~= 'number' or left < tonumber(ARGV[6]) and left ~= -2 then
		call('PEXPIRE', key, ARGV[7])
		begun = true
	end
end
local tasks = call('ZCARD', KEYS[4])
local fields = begun and redis.pcall('HLEN', KEYS[5])
for i = 1, count do
	call(ARGV[1], ARGV[2], '{"id":' .. id(before + i) .. ',' .. string.sub(bodies[i], 2))
end
return {before + count, tasks, begun and 1 or 0, type(fields) == 'number' and fields or 0}`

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
		lastID, tasks, begun, fields := reply[0], reply[1], reply[2], reply[3]
		results[i] = appended{lastID: lastID, begun: begun == 1}
		if l.needsPruning(tasks, fields) {
			_ = l.prune(ctx, batches[i].workflowID) // the next append tries again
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
