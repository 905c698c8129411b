package redisstate

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// hook calls a function before each command or pipeline of a client. It ignores the
// commands that go-redis sends on a new connection.
type hook struct {
	before func(cmds []redis.Cmder) error // an error is returned for all commands, and nothing is sent
}

func (hook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h.around([]redis.Cmder{cmd}, func() error { return next(ctx, cmd) })
	}
}

func (h hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.around(cmds, func() error { return next(ctx, cmds) })
	}
}

func (h hook) around(cmds []redis.Cmder, send func() error) error {
	if slices.Contains([]string{"hello", "auth", "client", "select"}, cmds[0].Name()) {
		return send()
	}
	if err := h.before(cmds); err != nil {
		for _, cmd := range cmds {
			cmd.SetErr(err)
		}
		return err
	}
	return send()
}

// pipelineHook counts the pipelines of a client. It calls before, if set, with the number of each, from 1.
type pipelineHook struct {
	pipelines atomic.Int64
	before    func(number int, cmds []redis.Cmder)
}

func (*pipelineHook) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*pipelineHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h *pipelineHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	count := func(cmds []redis.Cmder) error {
		number := int(h.pipelines.Add(1))
		if h.before != nil {
			h.before(number, cmds)
		}
		return nil
	}
	return hook{before: count}.ProcessPipelineHook(next)
}

// commandLog records the names of the commands that a client sends, by request.
type commandLog struct {
	mu       sync.Mutex
	requests [][]string
}

func recordCommands(client *redis.Client) *commandLog {
	l := new(commandLog)
	client.AddHook(hook{before: func(cmds []redis.Cmder) error {
		var names []string
		for _, cmd := range cmds {
			names = append(names, cmd.Name())
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.requests = append(l.requests, names)
		return nil
	}})
	return l
}

// count returns how often a command was sent.
func (l *commandLog) count(command string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range slices.Concat(l.requests...) {
		if name == command {
			n++
		}
	}
	return n
}

// replyError is an error reply of Redis.
type replyError string

func (e replyError) Error() string { return string(e) }
func (replyError) RedisError()     {}

// failCommand returns an error for commands with this name, and does not send them.
func failCommand(command string, err error) hook {
	return hook{before: func(cmds []redis.Cmder) error {
		if slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == command }) {
			return err
		}
		return nil
	}}
}

const errLoading = replyError("LOADING Redis is loading the dataset in memory")

// outageOf simulates an outage for a client while on is true. It uses a hook, because an error of
// miniredis in reply to MULTI would leave unread replies on the connection.
func outageOf(client *redis.Client) (on *atomic.Bool) {
	on = new(atomic.Bool)
	client.AddHook(hook{before: func([]redis.Cmder) error {
		if on.Load() {
			return errLoading
		}
		return nil
	}})
	return on
}
