package redisstate

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/redishook"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/connection/sentinel"
)

// Conn is a connection to Redis: a client that Connect created, or the application's own. It is safe for concurrent
// use.
type Conn struct {
	client   redis.UniversalClient
	endpoint string
	kind     redisurl.Kind
	log      *slog.Logger
	health   Health
	close    func()

	// The following fields are set only if Connect created the client.
	dialer         *redisdial.Dialer
	addrs          []string         // the addresses in the URL
	quotedPassword bool             // a password starts or ends with a quote or white space
	master         *sentinel.Master // nil without sentinels
	embedded       *embeddedServer  // nil for a real Redis

	masterPart
}

// masterPart lets `temporal-redis doctor` reach the Sentinel client of a Conn, without an exported method.
type masterPart = private.Part[*sentinel.Master]

// Format prints the endpoint, for every verb, to keep passwords out of logs.
func (c Conn) Format(f fmt.State, _ rune) { _, _ = fmt.Fprintf(f, "redisstate.Conn{%s}", c.endpoint) }

// defaultName is the default of Options.Name.
const defaultName = "redis"

// applicationClient replaces the address of Options.Client in messages.
const applicationClient = "the application's client"

// Connect creates the client that o describes. It does no network I/O, except that it starts an embedded Redis: the
// first command opens a connection, and Check tests it. Errors wrap [ErrInvalidOptions], including when a certificate
// or password file cannot be read.
//
// With the plugin, the usual way to get a client is Plugin.Redis.
func Connect(_ context.Context, o Options) (*Conn, error) {
	o, target, err := o.resolveConnection()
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
	o = o.withDefaults()

	c := &Conn{log: tel.Log}
	if o.Client != nil {
		c.adopt(o.Client)
	} else if err := c.open(o, target); err != nil {
		return nil, err
	}

	healthOptions := health.Options{
		Address: c.endpoint,
		Name:    o.Name,
		Space:   space,
		Log:     tel.Log,
		Metrics: tel.Metrics,
		Host:    o.Client != nil,
	}
	monitor := health.New(c.client, healthOptions)
	c.health = Health{monitor: monitor, monitorPart: private.NewPart(monitor)}
	stopObserving := func() {}
	if o.Client == nil || o.InstrumentClient {
		stopObserving = redishook.Add(c.client, tel, o.SlowThreshold, monitor.Observe)
	}
	stopClassifying := health.ClassifyUnknownReplies(c.client, monitor, healthOptions)

	c.close = sync.OnceFunc(func() {
		stopClassifying()
		stopObserving()
		monitor.Close() // close the monitor first, since it uses the client
		c.closeOwnClient()
	})
	return c, nil
}

// Client returns the client, which the application may use too. Do not close it.
func (c *Conn) Client() redis.UniversalClient { return c.client }

// Endpoint returns the address of Redis without credentials, for messages.
func (c *Conn) Endpoint() string { return c.endpoint }

// Close stops Health and closes the client, unless the application passed it in. It also stops an embedded Redis if
// no other Conn uses it. It is safe to call Close more than once. A broken connection does not make it fail.
func (c *Conn) Close() error {
	c.close()
	return nil
}

// adopt makes the Conn use the application's client instead of creating one.
func (c *Conn) adopt(client redis.UniversalClient) {
	c.client = client
	c.endpoint = applicationClient
	c.kind = kindOf(client)
}

// open creates a client that the Conn owns.
func (c *Conn) open(o Options, t redisurl.Target) error {
	tlsConfig, err := o.TLS.config(t, c.log)
	if err != nil {
		return err
	}
	var credentials func() (username, password string)
	if o.PasswordFile != "" && t.Kind != redisurl.Embedded {
		file := &passwordFile{path: o.PasswordFile, username: o.Username, log: c.log.With("client", o.Name)}
		if err := file.read(); err != nil {
			return err
		}
		o.Password, credentials = file.password, file.credentials
	}
	c.endpoint = t.Endpoint()
	c.kind = t.Kind
	c.quotedPassword = isQuoted(o.Password) || isQuoted(o.SentinelPassword)
	c.dialer = redisdial.NewDialer(o.DialTimeout, tlsConfig)

	dial := c.dialer.Dial
	switch t.Kind {
	case redisurl.Embedded:
		c.embedded, err = acquireEmbedded(t.Name)
		if err != nil {
			return err
		}
		t.Addrs = []string{c.embedded.redis.Addr()}
		o.Username = ""
		o.Password = c.embedded.password
	case redisurl.Sentinel:
		c.master = sentinel.New(sentinel.Options{
			Name:     t.Name,
			Addrs:    t.Addrs,
			Username: o.SentinelUsername,
			Password: o.SentinelPassword,
			Dial:     c.dialer.Dial,
			Log:      c.log.With("client", o.Name),
		})
		c.masterPart = private.NewPart(c.master)
		dial = c.master.Dial
	}

	c.addrs = t.Addrs
	c.client = o.newClient(t, dial, tlsConfig, credentials)
	return nil
}

func isQuoted(password string) bool { return strings.Trim(password, "\"' \t\r\n") != password }

// ownsClient reports whether Connect created the client.
func (c *Conn) ownsClient() bool { return c.dialer != nil }

// closeOwnClient closes what open created.
func (c *Conn) closeOwnClient() {
	if !c.ownsClient() {
		return
	}
	// An error only means that the client was closed already, or that a connection had broken. All sockets are closed anyway.
	_ = c.client.Close()
	c.dialer.Close()
	if c.master != nil {
		c.master.Close()
	}
	if c.embedded != nil {
		c.embedded.release()
	}
}

// Health returns the health of this connection. Call its Start first.
func (c *Conn) Health() *Health { return &c.health }
