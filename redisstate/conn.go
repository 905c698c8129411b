package redisstate

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redishook"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

// Conn is a connection to Redis: a client that Connect made, or the application's own. It
// is safe for concurrent use.
type Conn struct {
	client   redis.UniversalClient
	endpoint string
	kind     redisurl.Kind
	security string // " with TLS" or " without TLS", for the errors of Check; empty for a client of the application
	quoted   bool   // the password begins or ends with a quote or white space
	log      *slog.Logger
	health   Health
	close    func() error
}

// Connect makes the client that o describes. It does no network I/O, except that it starts
// an embedded Redis: the first command opens a connection, and Check tests it. Errors wrap
// ErrInvalidOptions, also if a certificate file cannot be read.
func Connect(_ context.Context, o Options) (*Conn, error) {
	o, target, err := o.connection()
	if err != nil {
		return nil, err
	}
	space, err := o.space()
	if err != nil {
		return nil, err
	}
	tel, err := o.telemetry()
	if err != nil {
		return nil, err
	}
	c := &Conn{client: o.Client, endpoint: "the host's client", log: tel.Log}
	end := func() error { return nil }
	if o.Client != nil {
		c.kind = kindOf(o.Client)
	} else if end, err = c.open(o, target); err != nil {
		return nil, err
	}
	monitor := health.New(c.client, health.Options{
		Name: cmp.Or(o.Name, "redis"), Space: space, Log: tel.Log, Metrics: tel.Metrics, Host: o.Client != nil,
	})
	c.health = Health{monitor}
	forget := func() {}
	if o.Client == nil || o.InstrumentClient {
		forget = redishook.Add(c.client, tel, cmp.Or(o.SlowThreshold, DefaultSlowThreshold), monitor.Observe)
	}
	c.close = sync.OnceValue(func() error {
		forget()
		return errors.Join(monitor.Close(), end())
	})
	return c, nil
}

// open makes a client of our own. end closes it.
func (c *Conn) open(o Options, t redisurl.Target) (end func() error, err error) {
	c.endpoint, c.kind, c.security = t.Endpoint(), t.Kind, " without TLS"
	c.quoted = strings.Trim(o.Password, "\"' \t\r\n") != o.Password
	release := func() {}
	if t.Kind == redisurl.Embedded {
		server, err := acquireEmbedded(t.Name)
		if err != nil {
			return nil, err
		}
		t.Addrs, o.Username, o.Password, release = []string{server.redis.Addr()}, "", server.password, server.release
	}
	tls, err := o.TLS.config(t)
	if err != nil {
		return nil, err
	}
	if tls != nil {
		c.security = " with TLS"
	}
	c.client = o.newClient(t, tls)
	return func() error {
		defer release()
		return c.client.Close()
	}, nil
}

// Client returns the client, which the application may use too. Do not close it.
func (c *Conn) Client() redis.UniversalClient { return c.client }

// Endpoint returns the address of Redis without credentials, for messages.
func (c *Conn) Endpoint() string { return c.endpoint }

// checkTimeout bounds Check and Inspect, whose contexts may have no deadline.
const checkTimeout = 5 * time.Second

// Check sends a PING and waits for the answer until ctx ends, but at most 5 seconds.
// Errors: ErrUnavailable if Redis cannot be reached or is not ready, which passes; ErrDenied
// if user, password, ACL or TLS are wrong, which needs an operator.
//
// Use Inspect to examine the server when a process starts, and Health to know at any time
// whether Redis takes writes.
func (c *Conn) Check(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err := c.client.Ping(bounded).Err()
	// Without ctx, because a deadline that passes means here that Redis did not answer in
	// time, not that the caller gave up.
	err = rediserr.Wrap(context.WithoutCancel(ctx), "redisstate: check of Redis at "+c.endpoint+c.security, "connection", err)
	_, wrongName := errors.AsType[x509.HostnameError](err)
	switch {
	case err == nil:
		return nil
	case c.quoted && errors.Is(err, ErrDenied):
		return fmt.Errorf("%w; the password begins or ends with a quote or white space: if that is no part of it, remove it from REDIS_PASSWORD, or where else the password is from", err)
	case wrongName:
		return fmt.Errorf("%w; name a host of the certificate by REDIS_TLS_SERVER_NAME or Options.TLS.ServerName", err)
	case c.security == " with TLS" && timedOut(err):
		return fmt.Errorf("%w; does this port speak TLS? else use redis://", err)
	case c.security == " without TLS" && errors.Is(err, io.EOF): // a TLS server closes the connection when it reads a plain command
		return fmt.Errorf("%w; does this port want TLS? then use rediss://", err)
	}
	return err
}

// timedOut reports whether a server accepted the connection and then sent nothing in time.
// A Redis without TLS does that: it waits for more of what it takes for a command.
func timedOut(err error) bool {
	operation, _ := errors.AsType[*net.OpError](err)
	return rediserr.ReasonOf(err) == rediserr.ReasonTimeout && (operation == nil || operation.Op != "dial")
}

// Close ends Health and closes the client, unless the application passed it in. It also
// ends an embedded Redis if no other Conn uses it. Closing twice is safe.
func (c *Conn) Close() error {
	if err := c.close(); err != nil && !errors.Is(err, redis.ErrClosed) {
		return rediserr.Wrap(context.Background(), "redisstate: close", "connection", err)
	}
	return nil
}
