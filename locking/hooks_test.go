package locking

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// failCommand replaces the reply to each command of this name with an error.
func failCommand(name string, reply error) redistest.Hook {
	return func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		err := send(ctx, cmds)
		for _, cmd := range cmds {
			if cmd.Name() == name {
				cmd.SetErr(reply)
				err = reply
			}
		}
		return err
	}
}

// replyError is an error reply of Redis.
type replyError string

func (e replyError) Error() string { return string(e) }
func (replyError) RedisError()     {}

// link stands between a client and its master, and can have a fault.
type link struct{ fault atomic.Int32 }

type linkFault int32

const (
	healthy             linkFault = iota
	unreachable                   // the master refuses connections
	refusing                      // it replies with an error
	replyLost                     // it executes commands, and the client gets no reply
	awayAfterOneRequest           // replyLost for one script, then unreachable
)

// addLink makes all commands of a client pass a new link.
func addLink(client redis.UniversalClient) *link {
	l := new(link)
	client.AddHook(redistest.Hook(l.pass))
	return l
}

func (l *link) set(fault linkFault) { l.fault.Store(int32(fault)) }

func (l *link) pass(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) (err error) {
	switch linkFault(l.fault.Load()) {
	case healthy:
		return send(ctx, cmds)
	case unreachable:
		err = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	case refusing:
		err = replyError("READONLY You can't write against a read only replica.")
	case replyLost:
		_ = send(ctx, cmds)
		err = io.EOF
	case awayAfterOneRequest:
		if cmds[0].Name() != "evalsha" { // the commands set up a new connection
			return send(ctx, cmds)
		}
		_ = send(ctx, cmds)
		l.fault.CompareAndSwap(int32(awayAfterOneRequest), int32(unreachable)) // the test may have healed it already
		err = io.EOF
	}
	for _, cmd := range cmds {
		cmd.SetErr(err)
	}
	return err
}
