// Package redisdial opens connections to Redis (Dialer), and corrects how go-redis reports those that fail.
//
// With NewClient, a failed dial only fails the command that needed the connection, with the same error. go-redis v9
// does two more things. It prints a line on standard error for each failed dial, through a logger that the whole
// process shares. And once as many dials have failed as the pool has connections, even with successful ones between
// them, it fails every command immediately and dials only once a second, so that commands still fail for up to a
// second after Redis has returned.
//
// A client of NewClient also replaces all its connections when its server has become a replica, and its idle ones
// when a connection breaks. It resets the broken one, so that its request cannot arrive later.
//
// Not for retrying, nor for choosing the address.
package redisdial

import (
	"context"
	"fmt"
	"net"
	"syscall"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// NewClient is redis.NewClient with the dials of this package. It can be used as the NewClient field of
// redis.ClusterOptions.
func NewClient(o *redis.Options) *redis.Client {
	own := *o
	if own.Dialer == nil {
		own.Dialer = redis.NewDialer(&own)
	}
	demoted, broken := new(demotions), new(breakages)
	dial := demoted.track(broken.watch(endAtRejection(own.Dialer)))
	// Wrap the dialer instead of adding a DialHook, because the pool starts to dial idle connections before a hook can
	// be added.
	own.Dialer = deferError(dial)
	client := redis.NewClient(&own)
	client.AddHook(demoted)
	return client
}

// NoMaintenance turns off maintenance notifications, which only Redis Enterprise has.
func NoMaintenance() *maintnotifications.Config {
	return &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// deferError returns a dialer that never fails. If dial fails, it returns a connection whose
// first use returns the error of dial.
func deferError(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			unused, _ := net.Pipe()
			// go-redis unwraps an error once if it occurs while a connection is initialized. Wrap err, so that the
			// caller gets it intact.
			return &brokenConn{unused, fmt.Errorf("%w", err)}, nil
		}
		return conn, nil
	}
}

// brokenConn is a connection whose dial failed.
type brokenConn struct {
	net.Conn
	err error
}

func (b *brokenConn) Read([]byte) (int, error)  { return 0, b.err }
func (b *brokenConn) Write([]byte) (int, error) { return 0, b.err }

// SyscallConn fails too. The pool calls it to check an idle connection, and removes the
// connection when it fails.
func (b *brokenConn) SyscallConn() (syscall.RawConn, error) { return nil, b.err }
