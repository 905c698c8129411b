package locking

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
)

// embeddedQuorum is a quorum on embedded servers. tasks.Wait waits for its work in the background.
type embeddedQuorum struct {
	*quorum
	t       *testing.T
	keys    lockKeys
	servers []*miniredis.Miniredis
	faults  []*atomic.Int32 // by master: what happens to its commands
}

// Faults of a master.
const (
	healthy             = iota
	unreachable         // it refuses connections
	refusing            // it replies with an error
	replyLost           // it executes commands, and the client gets no reply
	awayAfterOneRequest // replyLost for one script, then unreachable
)

func newEmbeddedQuorum(t *testing.T, masters int) *embeddedQuorum {
	t.Helper()
	space, err := keys.NewSpace("test", "")
	if err != nil {
		t.Fatal(err)
	}
	e := &embeddedQuorum{t: t, keys: keysOf(space, "r", noPlace), quorum: &quorum{background: newBackground(0)}}
	for range masters {
		server := miniredis.RunT(t)
		fault := new(atomic.Int32)
		client := dial(t, server.Addr())
		client.AddHook(disturbed(fault))
		e.servers = append(e.servers, server)
		e.faults = append(e.faults, fault)
		e.masters = append(e.masters, e.newMaster(client, 0))
	}
	t.Cleanup(e.tasks.Wait)
	return e
}

// newMaster returns a master that repeats no release by itself, so that tests decide on each request.
func (e *embeddedQuorum) newMaster(client redis.UniversalClient, quarantine time.Duration) *master {
	closed := newBackground(0)
	closed.cancel()
	return newMaster(client, quarantine, noLog, closed)
}

func disturbed(fault *atomic.Int32) commandHook {
	return func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) (err error) {
		switch fault.Load() {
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
			if cmds[0].Name() != "evalsha" { // of a new connection
				return send(ctx, cmds)
			}
			_ = send(ctx, cmds)
			fault.Store(unreachable)
			err = io.EOF
		}
		for _, cmd := range cmds {
			cmd.SetErr(err)
		}
		return err
	}
}

func (e *embeddedQuorum) setFault(fault int32, masters ...int) {
	for _, i := range masters {
		e.faults[i].Store(fault)
	}
}

// ctx returns a context that ends after a minute, which is more than any test needs.
func (e *embeddedQuorum) ctx() context.Context {
	ctx, cancel := context.WithTimeout(e.t.Context(), time.Minute)
	e.t.Cleanup(cancel)
	return ctx
}

// obtain requests the lock, and returns when all masters have answered. After an error it undoes the request.
func (e *embeddedQuorum) obtain() (*quorumLock, error) {
	l := e.lock(claim{keys: e.keys}).(*quorumLock)
	_, err := l.obtain(e.ctx(), DefaultTTL)
	if err != nil {
		l.undo()
	}
	e.tasks.Wait()
	return l, err
}

func (e *embeddedQuorum) acquire() *quorumLock {
	e.t.Helper()
	l, err := e.obtain()
	if err != nil {
		e.t.Fatal(err)
	}
	return l
}

// release releases the lock, and returns when all masters have answered.
func (e *embeddedQuorum) release(l *quorumLock) {
	e.t.Helper()
	if err := l.release(e.ctx()); err != nil {
		e.t.Fatal(err)
	}
	e.tasks.Wait()
}

// mastersWith returns the number of masters that have a lock.
func (e *embeddedQuorum) mastersWith(l *quorumLock) (n int) {
	for _, server := range e.servers {
		if value, _ := server.Get(e.keys.lock); strings.HasPrefix(value, l.token) {
			n++
		}
	}
	return n
}
