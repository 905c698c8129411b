package redisstate

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// beforeRequests returns a hook that calls before ahead of each command or pipeline, except those that go-redis sends on a
// new connection. If before returns an error, all commands get that error, and nothing is sent.
func beforeRequests(before func(cmds []redis.Cmder) error) redistest.Hook {
	return func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if slices.Contains([]string{"hello", "auth", "client", "select"}, cmds[0].Name()) {
			return send(ctx, cmds)
		}
		if err := before(cmds); err != nil {
			for _, cmd := range cmds {
				cmd.SetErr(err)
			}
			return err
		}
		return send(ctx, cmds)
	}
}

// watchPipelines counts the pipelines of a client. It calls before, unless that is nil, with the number of each, from 1.
func watchPipelines(client *redis.Client, before func(number int, cmds []redis.Cmder)) (count *atomic.Int64) {
	count = new(atomic.Int64)
	client.AddHook(redistest.OnPipeline(beforeRequests(func(cmds []redis.Cmder) error {
		if number := int(count.Add(1)); before != nil {
			before(number, cmds)
		}
		return nil
	})))
	return count
}

// commandLog records the names of the commands that a client sends, by request.
type commandLog struct {
	mu       sync.Mutex
	requests [][]string
}

func recordCommands(client *redis.Client) *commandLog {
	l := new(commandLog)
	client.AddHook(beforeRequests(func(cmds []redis.Cmder) error {
		var names []string
		for _, cmd := range cmds {
			names = append(names, cmd.Name())
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.requests = append(l.requests, names)
		return nil
	}))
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
func failCommand(command string, err error) redistest.Hook {
	return beforeRequests(func(cmds []redis.Cmder) error {
		if slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == command }) {
			return err
		}
		return nil
	})
}

const errLoading = replyError("LOADING Redis is loading the dataset in memory")

// outageOf simulates an outage for a client while on is true. It uses a hook, because an error of
// miniredis in reply to MULTI would leave unread replies on the connection.
func outageOf(client *redis.Client) (on *atomic.Bool) {
	on = new(atomic.Bool)
	client.AddHook(beforeRequests(func([]redis.Cmder) error {
		if on.Load() {
			return errLoading
		}
		return nil
	}))
	return on
}
