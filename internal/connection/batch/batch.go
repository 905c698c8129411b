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

// Send sends the commands that queue adds. That a key is missing, or holds another type than a read
// expects, concerns only this key: such errors stay on the commands. Of the others it returns the first,
// but not that a transaction was aborted because of one of its commands.
func Send(ctx context.Context, by Sender, queue func(redis.Pipeliner)) error {
	cmds, err := rediserr.Settle(by(ctx, func(p redis.Pipeliner) error {
		queue(p)
		return nil
	}))
	for _, cmd := range cmds { // all of them: on Cluster one node may be unreachable while others answer
		if cmd.Err() != nil && !concernsOnlyItsKey(cmd) && !redis.IsExecAbortError(cmd.Err()) {
			return cmd.Err()
		}
	}
	if redis.IsExecAbortError(err) {
		return err
	}
	return nil
}

func concernsOnlyItsKey(cmd redis.Cmder) bool {
	if errors.Is(cmd.Err(), redis.Nil) {
		return true
	}
	return rediserr.IsWrongType(cmd.Err()) && strings.Contains(cmd.Name(), "get")
}

// Lengthen queues the commands that let a key live for at least this time. GT alone would leave a new key
// without expiry.
func Lengthen(ctx context.Context, p redis.Pipeliner, key string, life time.Duration) {
	p.Do(ctx, "pexpire", key, life.Milliseconds(), "nx")
	p.Do(ctx, "pexpire", key, life.Milliseconds(), "gt")
}
