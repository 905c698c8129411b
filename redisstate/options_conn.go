package redisstate

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net/url"
	"regexp"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

// Upper bounds, so that a typo does not exhaust the server.
const (
	maxPoolSize   = 10_000
	maxMaxRetries = 10
)

var (
	validName       = regexp.MustCompile(`^[a-z0-9_-]{0,32}$`) // becomes the value of a metric's label
	validClientName = regexp.MustCompile(`^[!-~]*$`)           // what CLIENT SETNAME accepts
)

// resolveConnection fills the unset fields of the connection from the URL, and reports everything that is wrong
// with them. With a Client, the target is empty. It does no I/O.
func (o Options) resolveConnection() (Options, redisurl.Target, error) {
	var target redisurl.Target
	var errs []error
	if !validName.MatchString(o.Name) {
		errs = append(errs, invalid("Name is %.40q; use up to 32 of a-z, 0-9, - and _, one of a few fixed names", o.Name))
	}
	switch {
	case o.Client != nil:
		if _, isRing := o.Client.(*redis.Ring); isRing {
			errs = append(errs, invalid("Client is a redis.Ring; use a Client or a ClusterClient"))
		}
	case o.URL == "":
		errs = append(errs, invalid("no Redis given; set REDIS_URL or the plugin's Options.Redis.URL (URL in redisstate.Options), "+
			"for example redis://localhost:6379, or embedded:// for a Redis inside this process"))
	default:
		var err error
		target, err = o.fillFromURL()
		errs = append(errs, err)
	}
	return o, target, errors.Join(errs...)
}

// fillFromURL fills unset fields from the URL and checks them.
func (o *Options) fillFromURL() (redisurl.Target, error) {
	target, err := redisurl.Parse(o.URL)
	if err != nil {
		return target, invalid("%w", err)
	}
	paramsErr := o.fillFromParams(target.Params)
	if target.Kind == redisurl.Embedded {
		// An embedded Redis ignores the login and TLS settings, since the environment may have them for a real Redis.
		return target, errors.Join(o.validatePool(), paramsErr)
	}

	o.Username = cmp.Or(o.Username, target.Username)
	if o.PasswordFile == "" {
		o.Password = cmp.Or(o.Password, target.Password)
	}
	var masterErr error
	if target.Kind == redisurl.Sentinel {
		target.Name, masterErr = o.masterOf(target)
	}
	return target, errors.Join(o.validatePool(), paramsErr, masterErr, o.validateLogin(target), o.TLS.validate(target))
}

// masterOf returns the name of the master that the sentinels watch. It fails if SentinelMaster would replace a number
// that is meant as the database.
func (o Options) masterOf(target redisurl.Target) (string, error) {
	name := cmp.Or(o.SentinelMaster, target.Name)
	database, _ := strconv.Atoi(target.Name) // 0 if it is no number
	if database == 0 || target.HasDB || name == target.Name {
		return name, nil
	}
	return name, invalid("URL ends in /%d, which a Sentinel URL takes for the master's name; end it in /%.60s/%[1]d for database %[1]d, "+
		"or in /%.60[2]s/0 to keep the data and locks that the plugin has stored with this URL", database, url.PathEscape(name))
}

// fillFromParams fills unset fields from the parameters of the URL. It parses them in the same way as environment
// variables.
func (o *Options) fillFromParams(params url.Values) error {
	if params.Get("max_retries") == "0" {
		params.Set("max_retries", "-1") // in Options, 0 means the default
	}
	take := func(name string) (string, bool) {
		value, found := params.Get(name), params.Has(name)
		params.Del(name)
		return value, found
	}
	e := environment{lookup: take}
	e.text(&o.ClientName, "client_name")
	fromEnv(&e, &o.DialTimeout, "dial_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.ReadTimeout, "read_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.WriteTimeout, "write_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.PoolTimeout, "pool_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.IdleTimeout, "idle_timeout", aDuration, time.ParseDuration)
	fromEnv(&e, &o.PoolSize, "pool_size", aNumber, strconv.Atoi)
	fromEnv(&e, &o.MinIdleConns, "min_idle_conns", aNumber, strconv.Atoi)
	fromEnv(&e, &o.MaxRetries, "max_retries", aNumber, strconv.Atoi)

	var unknown error
	if len(params) > 0 { // left over after all known ones were taken
		unknown = invalid("URL has an unknown parameter; the documentation of package redisstate lists them. TLS has separate options")
	}
	return errors.Join(unknown, errors.Join(e.errs...))
}

// validatePool checks timeouts, pool sizes and retries.
func (o Options) validatePool() error {
	var errs []error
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
	return errors.Join(errs...)
}

// validateLogin checks the credentials and names that a new connection sends to the server or the sentinels.
func (o Options) validateLogin(target redisurl.Target) error {
	var errs []error
	if target.Kind == redisurl.Sentinel && target.Name == "" {
		errs = append(errs, invalid("no sentinel master given; use redis+sentinel://host:port/master or REDIS_SENTINEL_MASTER"))
	}
	// Redis' user "default" needs no password if none is configured.
	if o.Username != "" && o.Username != "default" && o.Password == "" && o.PasswordFile == "" {
		errs = append(errs, invalid("a user is set without a password; set Password (REDIS_PASSWORD) or PasswordFile (REDIS_PASSWORD_FILE) too"))
	}
	if o.Password != "" && o.PasswordFile != "" {
		errs = append(errs, invalid("Password (REDIS_PASSWORD) and PasswordFile (REDIS_PASSWORD_FILE) are both set; use one of them"))
	}
	if !validClientName.MatchString(o.ClientName) {
		errs = append(errs, invalid("ClientName (REDIS_CLIENT_NAME) has a space or a special character; use letters, digits and - . _ ~ :"))
	}
	return errors.Join(errs...)
}

// noPipelinePool keeps go-redis from opening a second pool, in addition to PoolSize.
const noPipelinePool = -1

// newClient creates the client for t without connecting. tlsConfig and credentials may be nil.
func (o Options) newClient(t redisurl.Target, dial dialFunc, tlsConfig func() *tls.Config, credentials func() (string, string)) redis.UniversalClient {
	universal := o.clientOptions(t, dial)
	universal.CredentialsProvider = credentials
	if tlsConfig != nil {
		universal.TLSConfig = tlsConfig() // for programs that read the client's options; dial does not use it
	}
	if t.Kind == redisurl.Cluster {
		cluster := universal.Cluster()
		// Reload the slot map periodically. A redirect triggers a reload too, but a dead master sends no redirects.
		cluster.ClusterStateReloadInterval = 5 * time.Second
		cluster.NewClient = newClusterNode
		cluster.PipelinePoolSize = noPipelinePool
		return redis.NewClusterClient(cluster)
	}
	simple := universal.Simple()
	simple.PipelinePoolSize = noPipelinePool
	switch t.Kind {
	case redisurl.UnixSocket:
		simple.Network = "unix"
	case redisurl.Sentinel:
		simple.Addr = behindSentinels
	}
	return redisdial.NewClient(simple)
}

// clientOptions sets every option explicitly, since go-redis changes its defaults between releases.
func (o Options) clientOptions(t redisurl.Target, dial dialFunc) *redis.UniversalOptions {
	return &redis.UniversalOptions{
		Addrs:      t.Addrs,
		DB:         t.DB,
		ClientName: o.ClientName,
		Protocol:   3,
		Username:   o.Username,
		Password:   o.Password,
		Dialer:     dial,

		MaxRetries:      max(o.MaxRetries, -1), // in go-redis, only -1 means no retries
		MinRetryBackoff: 8 * time.Millisecond,
		MaxRetryBackoff: 128 * time.Millisecond,
		// One dial per attempt; MaxRetries sets the number of attempts.
		DialerRetries:         1,
		DialTimeout:           o.DialTimeout,
		ReadTimeout:           o.ReadTimeout,
		WriteTimeout:          o.WriteTimeout,
		ContextTimeoutEnabled: true,
		PoolSize:              o.PoolSize,
		ReadBufferSize:        32 << 10,
		WriteBufferSize:       32 << 10,
		PoolTimeout:           o.PoolTimeout,
		MinIdleConns:          o.MinIdleConns,
		ConnMaxIdleTime:       o.IdleTimeout,
		FailingTimeoutSeconds: 5,

		// On Cluster, how many times an attempt follows MOVED and ASK or waits after TRYAGAIN.
		MaxRedirects: 5,
		// Reads go to the masters: a replica lags, so it may lack a config that was just
		// saved.
		ReadOnly: false, RouteByLatency: false, RouteRandomly: false,

		DisableIdentity:          true, // CLIENT SETINFO is newer than Redis 7.0
		MaintNotificationsConfig: redisdial.NoMaintenance(),
	}
}
