package locking

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// scripter is the client that redislock gets for one request. It pipelines extra commands after redislock's script,
// and records whether the master replies.
type scripter struct {
	redis.UniversalClient
	master  *master
	behind  func(redis.Pipeliner) // adds the extra commands to the pipeline; may be nil
	noRetry bool                  // go-redis must not retry the request

	mayArriveLate bool // set if a copy of the request got no reply, even if a retry by go-redis got one
}

// nothingBehind makes a scripter send the script alone, without a pipeline.
var nothingBehind func(redis.Pipeliner)

// EvalSha implements redis.Scripter.
func (s *scripter) EvalSha(ctx context.Context, sha string, keys []string, args ...any) *redis.Cmd {
	return s.send(ctx, scriptCommand(ctx, "evalsha", sha, keys, args))
}

// Eval implements redis.Scripter. redislock calls it if the server does not know the script yet.
func (s *scripter) Eval(ctx context.Context, script string, keys []string, args ...any) *redis.Cmd {
	return s.send(ctx, scriptCommand(ctx, "eval", script, keys, args))
}

func scriptCommand(ctx context.Context, name, script string, keys []string, args []any) *redis.Cmd {
	const firstKey = 3 // the index of the first key, after the command name, the script and the number of keys
	words := make([]any, 0, firstKey+len(keys)+len(args))
	words = append(words, name, script, len(keys))
	for _, key := range keys {
		words = append(words, key)
	}
	words = append(words, args...)
	cmd := redis.NewCmd(ctx, words...)
	cmd.SetFirstKeyPos(firstKey)
	return cmd
}

// send sends the script, and returns it with its reply or its error.
func (s *scripter) send(ctx context.Context, cmd *redis.Cmd) *redis.Cmd {
	script := &watchedCmd{Cmd: cmd, scripter: s}
	s.master.noteRequest()
	if s.behind == nil {
		_ = s.Process(ctx, script) // cmd has the error
	} else {
		pipe := s.Pipeline()
		_ = pipe.Process(ctx, script)
		s.behind(pipe)
		_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command has its own error
	}
	if cmd.Err() == nil || rediserr.IsReply(cmd.Err()) {
		s.master.noteReply()
	}
	script.noteMissingReply()
	return cmd
}

// watchedCmd is the command of a scripter. go-redis calls its method NoRetry before each retry. If the command is part of a
// pipeline, as a request for a lock is, it has the error of the failed try at that moment, and only then.
type watchedCmd struct {
	*redis.Cmd
	scripter *scripter
}

// NoRetry implements redis.Cmder.
func (c *watchedCmd) NoRetry() bool {
	c.noteMissingReply()
	return c.scripter.noRetry
}

func (c *watchedCmd) noteMissingReply() {
	if rediserr.MayHaveRun(c.Err()) {
		c.scripter.mayArriveLate = true
	}
}
