package redisstate

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

// Upper bounds, so that a typing error does not exhaust the server.
const (
	maxPoolSize   = 10_000
	maxMaxRetries = 10
)

var (
	validName       = regexp.MustCompile(`^[a-z0-9_-]{0,32}$`) // becomes the value of a metric's label
	validClientName = regexp.MustCompile(`^[!-~]*$`)           // what CLIENT SETNAME accepts
)

// connection fills the unset fields of the connection from the URL, and reports everything that is
// wrong with them. No I/O.
func (o Options) connection() (Options, redisurl.Target, error) {
	var errs []error
	wrong := func(format string, args ...any) { errs = append(errs, invalid(format, args...)) }
	if !validName.MatchString(o.Name) {
		wrong("Name is %.40q; use up to 32 of a-z, 0-9, - and _, one of a few fixed names", o.Name)
	}
	if o.Client != nil {
		if _, isRing := o.Client.(*redis.Ring); isRing {
			wrong("Client is a redis.Ring; use a Client or a ClusterClient")
		}
		return o, redisurl.Target{}, errors.Join(errs...)
	}
	if o.URL == "" {
		wrong("no Redis given; set REDIS_URL or Options.URL, for example redis://localhost:6379, or embedded:// for a Redis inside this process")
		return o, redisurl.Target{}, errors.Join(errs...)
	}
	t, err := redisurl.Parse(o.URL)
	if err != nil {
		wrong("%w", err)
		return o, t, errors.Join(errs...)
	}
	errs = append(errs, o.useParams(t.Params)...)
	if t.Kind == redisurl.Embedded {
		return o, t, errors.Join(errs...) // the variables may be set for the environment's real Redis
	}
	o.Username = cmp.Or(o.Username, t.Username)
	o.Password = cmp.Or(o.Password, t.Password)
	if t.Kind == redisurl.Sentinel {
		t.Name = cmp.Or(o.SentinelMaster, t.Name)
		if t.Name == "" {
			wrong("no sentinel master given; use redis+sentinel://host:port/master or REDIS_SENTINEL_MASTER")
		}
	}
	// Redis' user "default" needs no password if none is configured.
	if o.Username != "" && o.Username != "default" && o.Password == "" {
		wrong("a user without a password is given; set REDIS_PASSWORD or Options.Password too")
	}
	if !validClientName.MatchString(o.ClientName) {
		wrong("ClientName (REDIS_CLIENT_NAME) has a space or a special character; use letters, digits and - . _ ~ :")
	}
	errs = append(errs, o.TLS.validate(t))
	return o, t, errors.Join(errs...)
}

// useParams fills unset fields from the parameters of the URL, and checks the fields that have one.
func (o *Options) useParams(params url.Values) (errs []error) {
	if params.Get("max_retries") == "0" {
		params.Set("max_retries", "-1") // in Options, 0 means the default
	}
	e := environment{lookup: func(name string) (string, bool) {
		defer params.Del(name) // those that nobody looks up remain
		return params.Get(name), params.Has(name)
	}}
	e.text(&o.ClientName, "client_name")
	fromEnv(&e, &o.DialTimeout, "dial_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.ReadTimeout, "read_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.WriteTimeout, "write_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.PoolTimeout, "pool_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.IdleTimeout, "idle_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.PoolSize, "pool_size", "a number", strconv.Atoi)
	fromEnv(&e, &o.MinIdleConns, "min_idle_conns", "a number", strconv.Atoi)
	fromEnv(&e, &o.MaxRetries, "max_retries", "a number", strconv.Atoi)
	if min(o.DialTimeout, o.ReadTimeout, o.WriteTimeout, o.PoolTimeout, o.IdleTimeout) < 0 {
		errs = append(errs, invalid("DialTimeout, ReadTimeout, WriteTimeout, PoolTimeout or IdleTimeout is negative; "+
			"use a positive duration, or 0 for the default"))
	}
	if min(o.PoolSize, o.MinIdleConns) < 0 || max(o.PoolSize, o.MinIdleConns) > maxPoolSize {
		errs = append(errs, invalid("PoolSize is %d and MinIdleConns %d; use up to %d, or 0 for the default",
			o.PoolSize, o.MinIdleConns, maxPoolSize))
	}
	if o.MaxRetries > maxMaxRetries {
		errs = append(errs, invalid("MaxRetries is %d; use at most %d, or a negative number for none", o.MaxRetries, maxMaxRetries))
	}
	if len(params) > 0 {
		errs = append(errs, invalid("URL has an unknown parameter; the documentation of package redisstate lists them. "+
			"TLS has options of its own"))
	}
	return append(errs, e.errs...)
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// behindSentinels is the address of a client that has no fixed one, as redis.NewFailoverClient sets it.
const behindSentinels = "FailoverClient"

// newClient makes the client for t without connecting. It sets every option explicitly,
// since go-redis changes its defaults between releases.
func (o Options) newClient(t redisurl.Target, dial dialFunc, tlsConfig func() *tls.Config) redis.UniversalClient {
	universal := &redis.UniversalOptions{
		Addrs:      t.Addrs,
		DB:         t.DB,
		ClientName: o.ClientName,
		Protocol:   3,
		Username:   o.Username,
		Password:   o.Password,
		Dialer:     dial,

		MaxRetries:      max(o.MaxRetries, -1),
		MinRetryBackoff: 8 * time.Millisecond,
		MaxRetryBackoff: 128 * time.Millisecond,
		// One dial per attempt; MaxRetries says how many attempts there are.
		DialerRetries:         1,
		DialTimeout:           o.DialTimeout,
		ReadTimeout:           o.ReadTimeout,
		WriteTimeout:          o.WriteTimeout,
		ContextTimeoutEnabled: true,
		PoolSize:              o.PoolSize,
		PipelinePoolSize:      -1, // no second pool for pipelines in addition to PoolSize
		ReadBufferSize:        32 << 10,
		WriteBufferSize:       32 << 10,
		PoolTimeout:           o.PoolTimeout,
		MinIdleConns:          o.MinIdleConns,
		ConnMaxIdleTime:       o.IdleTimeout,
		FailingTimeoutSeconds: 5,

		// On Cluster, how often an attempt follows MOVED and ASK or waits after TRYAGAIN.
		MaxRedirects: 5,
		// Reads go to the masters: a replica lags, so it may lack a config that was just
		// saved.
		ReadOnly: false, RouteByLatency: false, RouteRandomly: false,

		DisableIdentity: true, // CLIENT SETINFO is newer than Redis 7.0
		// Only Redis Enterprise has these notifications; others reject the command.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	if tlsConfig != nil {
		universal.TLSConfig = tlsConfig() // for programs that read the client's options; dial does not use it
	}
	if t.Kind == redisurl.Cluster {
		members := universal.Cluster()
		// A redirection reloads the slots at once, but a dead master redirects nobody.
		members.ClusterStateReloadInterval = 5 * time.Second
		members.NewClient = redisdial.NewClient
		return redis.NewClusterClient(members)
	}
	simple := universal.Simple()
	switch t.Kind {
	case redisurl.UnixSocket:
		simple.Network = "unix"
	case redisurl.Sentinel:
		simple.Addr = behindSentinels
	}
	return redisdial.NewClient(simple)
}

// kindOf returns the kind of deployment that a client of the application is made for.
func kindOf(client redis.UniversalClient) redisurl.Kind {
	switch client := client.(type) {
	case *redis.ClusterClient:
		return redisurl.Cluster
	case *redis.Client:
		if client.Options().Addr == behindSentinels {
			return redisurl.Sentinel
		}
		if client.Options().Network == "unix" {
			return redisurl.UnixSocket
		}
	}
	return redisurl.Standalone
}

// readsMasters returns an error for clients that may read from a replica. by names the
// constructor.
func readsMasters(by string, client redis.UniversalClient) error {
	switch client := client.(type) {
	case *redis.Ring:
		return invalid("the client given to %s is a redis.Ring, whose servers do not know of each other; use a Client or a ClusterClient", by)
	case *redis.ClusterClient:
		if readsReplicas(client) {
			return invalid("the client given to %s reads from replicas, which are behind their masters; "+
				"give one without ReadOnly, RouteByLatency and RouteRandomly", by)
		}
	}
	return nil
}

func readsReplicas(client *redis.ClusterClient) bool {
	o := client.Options()
	return o.ReadOnly || o.RouteByLatency || o.RouteRandomly
}

// eachMaster calls do for each server that takes writes, concurrently.
func eachMaster(ctx context.Context, client redis.UniversalClient, do func(context.Context, redis.UniversalClient) error) error {
	members, ok := client.(*redis.ClusterClient)
	if !ok {
		return do(ctx, client)
	}
	return members.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error { return do(ctx, master) })
}
