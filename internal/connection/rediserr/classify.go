package rediserr

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Class is what an error from Redis means for the caller.
type Class int

const (
	// OK means that there is no error.
	OK Class = iota
	// NotFound is redis.Nil: the key does not exist.
	NotFound
	// Unavailable is a transient outage: no connection, timeout, loading, failover, out of memory, too many
	// clients. Whether Redis executed the operation is unknown.
	Unavailable
	// Denied is a wrong password, a missing ACL permission, a command that Redis does not have
	// (or has under another name), or a failed TLS handshake. An operator has to act.
	Denied
	// Canceled means that the caller's context is done.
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

// meaning is what an error means for the caller, and why it occurred.
type meaning struct {
	class  Class
	reason Reason
}

// Classify returns the class of err. ctx is the context of the operation: if its deadline has passed the class is
// Canceled, while a timeout inside the client is Unavailable.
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
	case isMarkedAsOutage(err):
		return meaning{Unavailable, ReasonRefused}
	}
	if text, ok := replyText(err); ok {
		return meaningOfReply(text)
	}
	return meaningOfClientError(err)
}

func meaningOfReply(text string) meaning {
	for _, known := range outages {
		if strings.HasPrefix(text, known.prefix) {
			return meaning{Unavailable, known.reason}
		}
	}
	for _, known := range denials {
		if strings.HasPrefix(text, known.prefix) {
			return meaning{Denied, known.reason}
		}
	}
	return meaning{Permanent, ReasonRefused}
}

// meaningOfClientError classifies an error of go-redis or of the network.
func meaningOfClientError(err error) meaning {
	switch {
	case isTLS(err):
		return meaning{Denied, ReasonTLS}
	case errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrPoolExhausted):
		return meaning{Unavailable, ReasonPool}
	case isTimeout(err):
		return meaning{Unavailable, ReasonTimeout}
	case isConnection(err):
		return meaning{Unavailable, ReasonConnection}
	}
	return meaning{Permanent, ReasonOther}
}

func isConnection(err error) bool {
	_, ofNetwork := errors.AsType[net.Error](err)
	ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed)
	// All errors that go-redis creates itself are about the connection, except the one about arguments of unknown
	// types.
	ofClient := strings.HasPrefix(err.Error(), "redis: ") && !strings.HasPrefix(err.Error(), "redis: can't marshal")
	return ofNetwork || ended || ofClient
}

// replyText returns the text of an error reply, without the general code "ERR ".
func replyText(err error) (text string, ok bool) {
	text, ok = wholeReply(err)
	return strings.TrimPrefix(text, "ERR "), ok
}

func isTimeout(err error) bool {
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() {
		return true
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// isTLS reports whether a TLS handshake failed because of a certificate, which is not transient.
func isTLS(err error) bool {
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	_, peerSpeaksNoTLS := errors.AsType[tls.RecordHeaderError](err)
	// crypto/tls reports an alert of either side as an operation with one of these names.
	operation, isOperation := errors.AsType[*net.OpError](err)
	alert := isOperation && (operation.Op == "remote error" || operation.Op == "local error")
	return badCertificate || peerSpeaksNoTLS || alert
}
