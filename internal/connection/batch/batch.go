// Package batch sends several commands to Redis in one round trip, and finds the error that concerns them all.
package batch

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Sender is Pipelined or TxPipelined of a client.
type Sender = func(context.Context, func(redis.Pipeliner) error) ([]redis.Cmder, error)

// Send sends the commands that the function queue adds, and returns the first error that is not specific to one key. If
// a key is missing, or has a different type than a read expects, the error stays on its command. If Redis aborts a
// transaction, Send returns the error of the command that caused it.
func Send(ctx context.Context, send Sender, queue func(redis.Pipeliner)) error {
	cmds, err := send(ctx, func(p redis.Pipeliner) error {
		queue(p)
		return nil
	})
	cmds, err = rediserr.Settle(cmds, err)
	// Check every command, because one node of a Cluster may be unreachable while the others respond.
	for _, cmd := range cmds {
		if cmd.Err() != nil && !concernsOnlyItsKey(cmd) && !redis.IsExecAbortError(cmd.Err()) {
			return cmd.Err()
		}
	}
	if redis.IsExecAbortError(err) {
		return err
	}
	return nil
}

// QueueOptional queues a command whose denial does not fail Send. The error stays on the command.
func QueueOptional(ctx context.Context, p redis.Pipeliner, cmd redis.Cmder) {
	_ = p.Process(ctx, optional{cmd}) // a pipeline only queues it
}

type optional struct{ redis.Cmder }

func concernsOnlyItsKey(cmd redis.Cmder) bool {
	if _, isOptional := cmd.(optional); isOptional && rediserr.ReasonOf(cmd.Err()) == rediserr.ReasonDenied {
		return true
	}
	if errors.Is(cmd.Err(), redis.Nil) {
		return true
	}
	return rediserr.IsWrongType(cmd.Err()) && strings.Contains(cmd.Name(), "get")
}

// Lengthen queues the commands that extend a key's TTL to at least ttl. Two PEXPIRE commands are needed: GT does not
// change a key without an expiry, and NX changes only such a key.
func Lengthen(ctx context.Context, p redis.Pipeliner, key string, ttl time.Duration) {
	p.Do(ctx, "pexpire", key, ttl.Milliseconds(), "nx")
	p.Do(ctx, "pexpire", key, ttl.Milliseconds(), "gt")
}
