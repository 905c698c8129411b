package rediserr

import (
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// LastReplyError is an error reply that ends its connection. It does not implement redis.Error, because go-redis would
// then keep the connection.
type LastReplyError string

func (e LastReplyError) Error() string { return string(e) }

func wholeReply(err error) (text string, ok bool) {
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return reply.Error(), true
	}
	last, ok := errors.AsType[LastReplyError](err)
	return string(last), ok
}

// IsReply reports whether err is an error reply of Redis.
func IsReply(err error) bool {
	_, ok := replyText(err)
	return ok
}

// Code returns the code that an error reply starts with, like WRONGTYPE. It is empty for other errors.
func Code(err error) string {
	text, _ := wholeReply(err)
	code, _, _ := strings.Cut(text, " ")
	if strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return ""
	}
	return code
}

// IsShutOut reports whether Redis rejected the connection, and not only a command that the
// user may not call.
func IsShutOut(err error) bool {
	text, _ := replyText(err)
	rejectsPassword := strings.HasPrefix(text, "invalid password") || strings.HasPrefix(text, "AUTH <password> called without")
	return rejectsPassword || slices.Contains([]string{"NOAUTH", "WRONGPASS", "DENIED"}, Code(err))
}

// IsCommandRejected reports whether Redis has rejected a command, and neither the login nor a known outage is the cause.
func IsCommandRejected(err error) bool {
	return IsUnknownReply(err) || (ReasonOf(err) == ReasonDenied && !IsShutOut(err))
}

// IsWrongType reports whether Redis rejected a command because the key has another type of
// value.
func IsWrongType(err error) bool { return Code(err) == "WRONGTYPE" }

// IsSlotMoving reports whether a Cluster has not executed a command because its slot is moving to another master. Other
// slots are not affected. A command with several keys fails in this way unless all of them exist on one master, and
// after an interrupted rebalance that lasts until an operator completes or cancels the slot's migration.
func IsSlotMoving(err error) bool {
	return slices.Contains([]string{"TRYAGAIN", "ASK", "MOVED"}, Code(err))
}

// IsUnknownCommand reports whether Redis does not know the command, or knows it by another
// name.
func IsUnknownCommand(err error) bool {
	text, _ := replyText(err)
	return strings.HasPrefix(text, "unknown ") || strings.HasPrefix(text, "Unknown Redis command") ||
		strings.HasPrefix(text, "Unknown command called from")
}

// IsKeyDenied reports whether the user may not access a key, with any command.
func IsKeyDenied(err error) bool {
	text, _ := replyText(err)
	return Code(err) == "NOPERM" && strings.Contains(text, " to access ")
}

// MayHaveRun reports whether Redis may have executed commands that ended in err, because they may have been sent
// and no reply came. It is false for a known error reply, and if there was no connection. When in doubt, it is true.
func MayHaveRun(err error) bool {
	if err == nil || IsReply(err) {
		return IsUnknownReply(err) // an unrecognized error may come from a proxy that has lost the real reply
	}
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		return false
	}
	return !errors.Is(err, redis.ErrPoolTimeout) && !errors.Is(err, redis.ErrPoolExhausted) && !errors.Is(err, redis.ErrClosed)
}

// Settle sets err on all commands of a pipeline if none of them has an error, and returns its arguments. go-redis
// sets no errors on commands that it could not send because the server rejected a new connection. Callers would
// then mistake their empty results for replies: that a value is empty, a lock granted, or a lease gone.
func Settle(cmds []redis.Cmder, err error) ([]redis.Cmder, error) {
	if err == nil {
		return cmds, nil
	}
	for _, cmd := range cmds {
		if cmd.Err() != nil {
			return cmds, err // go-redis has set the errors
		}
	}
	for _, cmd := range cmds {
		cmd.SetErr(err)
	}
	return cmds, err
}

// PipelineError returns the most useful error of a pipeline or transaction. That is err, as
// Exec returned it, unless err only says that a key does not exist or that a transaction
// was aborted because of one of its commands.
func PipelineError(err error, cmds []redis.Cmder) error {
	missing := errors.Is(err, redis.Nil)
	aborted := redis.IsExecAbortError(err)
	if !missing && !aborted {
		return err
	}
	for _, cmd := range cmds {
		cause := cmd.Err()
		if cause != nil && !errors.Is(cause, redis.Nil) && !redis.IsExecAbortError(cause) {
			return cause
		}
	}
	if aborted {
		return err
	}
	return nil
}
