package rediserr

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Class is what an error from Redis means for the caller.
type Class int

const (
	// OK is no error.
	OK Class = iota
	// NotFound is redis.Nil: the key does not exist.
	NotFound
	// Unavailable is an outage that passes: no connection, time-out, loading, fail-over, out
	// of memory, too many clients. Whether Redis executed the operation is unknown.
	Unavailable
	// Denied is a wrong password, a missing ACL permission, a command that Redis does not have
	// (or has under another name), or a failed TLS handshake. An operator has to act.
	Denied
	// Canceled means that the caller's context ended.
	Canceled
	// Closed means that the client was closed.
	Closed
	// Permanent is a request that Redis would reject again: wrong type, syntax, keys in different
	// slots.
	Permanent
)

// String returns the name of the class in logs and metric labels.
func (c Class) String() string {
	return [...]string{"ok", "not_found", "unavailable", "denied", "canceled", "closed", "permanent"}[c]
}

// Reason says in one word why Redis did not serve an operation. Reasons are values of a
// metric's label, so there are few, and none contains text of an error.
type Reason string

// Reasons.
const (
	ReasonNone        Reason = ""            // no error
	ReasonConnection  Reason = "connection"  // no connection, or it broke
	ReasonTimeout     Reason = "timeout"     // connected, but no answer in time
	ReasonPool        Reason = "pool"        // the pool of this process has no free connection
	ReasonClients     Reason = "clients"     // Redis accepts no more connections
	ReasonLoading     Reason = "loading"     // Redis is loading its data after a start
	ReasonBusy        Reason = "busy"        // a script runs for too long
	ReasonReadOnly    Reason = "readonly"    // the server is a replica
	ReasonNoReplicas  Reason = "noreplicas"  // min-replicas-to-write is not met
	ReasonOOM         Reason = "oom"         // maxmemory is reached
	ReasonMisconf     Reason = "misconf"     // Redis cannot write to its disk
	ReasonClusterDown Reason = "clusterdown" // a slot has no master, or this node is isolated
	ReasonMasterDown  Reason = "masterdown"  // a replica without its master
	ReasonFailover    Reason = "failover"    // another server becomes the master, or slots move
	ReasonDenied      Reason = "denied"      // user, password, ACL rules, or a command that is missing
	ReasonTLS         Reason = "tls"         // the TLS handshake failed
	ReasonConflict    Reason = "conflict"    // a watched key changed; this is no fault of Redis
	ReasonRefused     Reason = "refused"     // any other error reply
	ReasonOther       Reason = "other"       // any other error
)

// Reasons returns all reasons but ReasonNone, for making a metric for each.
func Reasons() []Reason {
	return []Reason{
		ReasonConnection, ReasonTimeout, ReasonPool, ReasonClients, ReasonLoading, ReasonBusy, ReasonReadOnly, ReasonNoReplicas, ReasonOOM,
		ReasonMisconf, ReasonClusterDown, ReasonMasterDown, ReasonFailover, ReasonDenied, ReasonTLS, ReasonConflict, ReasonRefused, ReasonOther,
	}
}

// AboutConnection reports whether the reason is about the connection of this process. Other
// callers may then still succeed on their connections. Other reasons come from Redis itself
// and apply to all.
func (w Reason) AboutConnection() bool {
	switch w {
	case ReasonConnection, ReasonTimeout, ReasonPool, ReasonClients, ReasonOther:
		return true
	}
	return false
}

type meaning struct {
	class  Class
	reason Reason
}

// replies lists how error replies begin, without "ERR ", from server.c (shared.*err) and cluster.c
// of Redis 7.0. BUSY passes when a script ends, and OOM when keys expire.
var replies = []struct {
	meaning
	begin []string
}{
	{meaning{Unavailable, ReasonLoading}, []string{"LOADING "}},
	{meaning{Unavailable, ReasonBusy}, []string{"BUSY ", "Script killed by user"}}, // by an operator, as the text of BUSY advises
	{meaning{Unavailable, ReasonReadOnly}, []string{"READONLY "}},
	{meaning{Unavailable, ReasonNoReplicas}, []string{"NOREPLICAS "}},
	{meaning{Unavailable, ReasonOOM}, []string{"OOM "}},
	{meaning{Unavailable, ReasonMisconf}, []string{"MISCONF "}},
	{meaning{Unavailable, ReasonClusterDown}, []string{"CLUSTERDOWN "}},
	{meaning{Unavailable, ReasonMasterDown}, []string{"MASTERDOWN "}},
	{meaning{Unavailable, ReasonFailover}, []string{"TRYAGAIN ", "MOVED ", "ASK ", "UNBLOCKED "}},
	{meaning{Unavailable, ReasonClients}, []string{"max number of clients"}},
	// Redis rejected a command of the transaction, whose own error has the reason. By far the
	// most common one is that Redis is out of memory.
	{meaning{Unavailable, ReasonRefused}, []string{"EXECABORT "}},
	{meaning{Denied, ReasonDenied}, []string{
		"NOAUTH ", "WRONGPASS ", "AUTH <password> called without any password configured", "DENIED ", "NOPERM ",
		// Redis 7.0 reports a denied command inside a script without the code NOPERM.
		"The user executing the script can't", "ACL failure in script",
		// Redis does not have the command, or only under another name (rename-command).
		"unknown command", "unknown subcommand", "Unknown Redis command called from",
	}},
}

// Classify returns the class of err. ctx is the context of the operation: if its deadline
// has passed the class is Canceled, while a time-out inside the client is Unavailable.
func Classify(ctx context.Context, err error) Class {
	if ctx.Err() != nil && isTimeout(err) {
		return Canceled
	}
	return meaningOf(err).class
}

// ReasonOf returns the reason for err. Classify says what err means for the caller.
func ReasonOf(err error) Reason { return meaningOf(err).reason }

func meaningOf(err error) meaning {
	switch {
	case err == nil:
		return meaning{OK, ReasonNone}
	case errors.Is(err, redis.Nil):
		return meaning{NotFound, ReasonRefused}
	case errors.Is(err, redis.ErrClosed):
		return meaning{Closed, ReasonOther}
	case errors.Is(err, context.Canceled):
		return meaning{Canceled, ReasonOther}
	case errors.Is(err, redis.TxFailedErr):
		return meaning{Unavailable, ReasonConflict}
	}
	if text, ok := reply(err); ok {
		for _, known := range replies {
			if slices.ContainsFunc(known.begin, func(begin string) bool { return strings.HasPrefix(text, begin) }) {
				return known.meaning
			}
		}
		return meaning{Permanent, ReasonRefused}
	}
	var network net.Error
	text := err.Error()
	switch {
	case isTLS(err):
		return meaning{Denied, ReasonTLS}
	case errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrPoolExhausted):
		return meaning{Unavailable, ReasonPool}
	case isTimeout(err):
		return meaning{Unavailable, ReasonTimeout}
	case errors.As(err, &network), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.ErrClosedPipe), errors.Is(err, net.ErrClosed),
		// All errors that the client makes itself are about the connection, except the one
		// about arguments of unknown types.
		strings.HasPrefix(text, "redis: ") && !strings.HasPrefix(text, "redis: can't marshal"):
		return meaning{Unavailable, ReasonConnection}
	}
	return meaning{Permanent, ReasonOther}
}

// reply returns the text of an error reply, from its error code on.
func reply(err error) (text string, ok bool) {
	said, ok := errors.AsType[redis.Error](err)
	if !ok {
		return "", false
	}
	return strings.TrimPrefix(said.Error(), "ERR "), true
}

func isTimeout(err error) bool {
	var network net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &network) && network.Timeout()
}

// isTLS reports whether a TLS handshake failed because of a certificate, which does not pass by
// itself. crypto/tls reports an alert of either side as an operation with one of these names.
func isTLS(err error) bool {
	operation, _ := errors.AsType[*net.OpError](err)
	_, certificate := errors.AsType[*tls.CertificateVerificationError](err)
	_, record := errors.AsType[tls.RecordHeaderError](err)
	return certificate || record || operation != nil && (operation.Op == "remote error" || operation.Op == "local error")
}
