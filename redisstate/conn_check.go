package redisstate

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/connection/sentinel"
)

// checkTimeout is the timeout of Check and Inspect, whose contexts may have no deadline.
const checkTimeout = 5 * time.Second

// Check sends a PING and waits for the reply until ctx is done, for at most 5 seconds. Errors: ErrUnavailable if
// Redis is unreachable or not ready, which is transient; ErrDenied if the user, password, ACL or TLS settings are
// wrong, which needs an operator. Both messages include the remedy.
//
// Use Inspect to examine the server when a process starts, and Health to know at any time whether Redis accepts
// writes.
func (c *Conn) Check(ctx context.Context) error {
	op := "redisstate: check of Redis at " + c.endpoint + c.security()
	ping := func(ctx context.Context) error { return c.client.Ping(ctx).Err() }
	return c.check(ctx, op, ping)
}

// check sends a request within checkTimeout, and adds the remedy to its error.
func (c *Conn) check(ctx context.Context, op string, request func(context.Context) error) error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err := request(ctx)
	if err == nil || errors.Is(err, ErrUnsuitable) {
		return err
	}

	// Wrap must not see that ctx is done: here an expired deadline means that Redis did not respond in time, not
	// that the caller gave up.
	err = rediserr.Wrap(context.WithoutCancel(ctx), op, "connection", err)
	if remedy := c.remedy(err, began); remedy != "" {
		return fmt.Errorf("%w; %s", err, remedy)
	}
	return err
}

// security returns the phrase that tells the reader of an error whether TLS is in use, if that is known.
func (c *Conn) security() string {
	switch {
	case !c.ownsClient():
		return ""
	case c.dialer.UsesTLS():
		return " with TLS"
	}
	return " without TLS"
}

// remedy returns what an operator can do about the error of a check, where the error does not say so itself.
func (c *Conn) remedy(err error, began time.Time) string {
	_, wrongName := errors.AsType[x509.HostnameError](err)
	reason := rediserr.ReasonOf(err)
	switch {
	case wrongName:
		return "set REDIS_TLS_SERVER_NAME or the option TLS.ServerName to a host of the certificate"
	case reason == rediserr.ReasonDenied && c.quotedPassword:
		return "the password starts or ends with a quote or white space: " +
			"if that is not part of it, remove it from REDIS_PASSWORD or REDIS_SENTINEL_PASSWORD, or wherever the password is set"
	case reason != rediserr.ReasonConnection && reason != rediserr.ReasonTimeout:
		return ""
	case !c.ownsClient():
		return "check that Redis is running, and that the client has its address and can reach it"
	}
	if c.master != nil {
		if remedy := c.remedyOfSentinels(); remedy != "" {
			return remedy
		}
	}
	// Include dials that failed up to AskTimeout before the check began. The check may have waited for a sentinel query
	// that was already in flight, and without that query's failed dials the remedy would name the wrong cause.
	unreached := c.dialer.Unreached(began.Add(-sentinel.AskTimeout))
	if c.kind == redisurl.Cluster {
		if remedy := c.remedyOfCluster(unreached); remedy != "" {
			return remedy
		}
	}
	return c.remedyOfNetwork(err, unreached)
}

// remedyOfSentinels uses the sentinels' last replies to explain why their master does not respond. It returns "" if
// they do not respond either.
func (c *Conn) remedyOfSentinels() string {
	const (
		failover = "a failover is in progress or about to start: " +
			"wait for the sentinels to promote a replica (down-after-milliseconds), and check again"
		announce = "allow connections from this machine to that address, or have the servers announce a reachable one (replica-announce-ip)"
	)
	opinion, addr := c.master.Opinion()
	switch opinion {
	case sentinel.Failing:
		return "the sentinels cannot reach the master " + addr + " either, or are replacing it; " + failover
	case sentinel.Reachable:
		return "the sentinels report the master " + addr + " and can reach it; " + announce
	case sentinel.Withheld:
		return "the sentinels report the master " + addr + "; if it is down, " + failover + "; otherwise " + announce
	}
	return ""
}

// remedyOfCluster identifies a node that does not respond while others do. It returns "" if there is none.
func (c *Conn) remedyOfCluster(unreached []redisdial.Attempt) string {
	for _, node := range unreached {
		if inURL := slices.Contains(c.addrs, node.Addr); !inURL {
			return "the Cluster announces the node " + node.Addr + ", which does not respond; if that node is down, wait for the failover; " +
				"otherwise allow connections from this machine to it, or have the nodes announce reachable addresses (cluster-announce-ip)"
		}
	}
	if len(unreached) > 0 && len(unreached) < len(c.addrs) {
		return "the node " + unreached[0].Addr + " does not respond; " +
			"if it is down, wait for the Cluster to promote its replica (cluster-node-timeout), and check again; " +
			"otherwise correct the URL, or allow connections from this machine to it"
	}
	return ""
}

// remedyOfNetwork uses the stage at which the dials failed to explain why Redis does not respond.
func (c *Conn) remedyOfNetwork(err error, unreached []redisdial.Attempt) string {
	// HAProxy closes each connection while it has no master, and twemproxy closes it at an unknown command.
	const proxy = "if it is a proxy, check that the proxy has a master, and that it forwards all commands (twemproxy does not)"
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if !c.dialer.UsesTLS() && isClosed { // a TLS server closes the connection when it reads a plain command
		return "the server closed the connection; if this port requires TLS, use rediss://; " + proxy
	}

	timedOut := rediserr.ReasonOf(err) == rediserr.ReasonTimeout
	if len(unreached) == 0 { // all dials have succeeded
		if timedOut {
			return "the server accepted the connection but does not respond; check that it is Redis, and that it is not stopped or overloaded"
		}
		if isClosed {
			return "the server closed the connection after the TLS handshake; " + proxy
		}
		return ""
	}

	dial := unreached[0]
	_, unknownHost := errors.AsType[*net.DNSError](err)
	switch {
	case dial.Accepted && timedOut: // a Redis without TLS mistakes the handshake for an incomplete command
		return "the server accepted the connection but does not respond to the TLS handshake; it may be stopped or overloaded; " +
			"if this port does not use TLS, use redis://, and if REDIS_TLS_ENABLED is true, also set REDIS_TLS=false"
	case dial.Accepted:
		return "the server aborted the TLS handshake; see its log, and whether it has too many clients (maxclients); " + proxy
	case unknownHost:
		return "correct the host in the URL, or the DNS of this machine"
	case timedOut:
		return "nothing responds at " + dial.Addr + ": check host and port, and that firewalls, security groups and routes let this machine through"
	}
	return "start Redis there, or correct the URL"
}
