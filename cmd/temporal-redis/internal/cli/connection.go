package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Connection holds the flags that say which servers, keys and channels the workers use. Every command that reads Redis
// embeds it.
type Connection struct {
	URL           string
	Namespace     string // the prefix of the Redis keys
	ChannelPrefix string
	Sharded       bool // the workers publish events by sharded pub/sub
	Timeout       time.Duration

	TemporalAddress   string // host:port or fromEnvironment; may be empty
	TemporalProfile   string
	TemporalNamespace string

	ReadsLocks bool // the command reads the lock masters, and needs no other Redis

	flagSet *pflag.FlagSet
}

// AddFlags adds the flags that all commands have.
func (c *Connection) AddFlags(f *pflag.FlagSet) {
	c.flagSet = f
	f.StringVar(&c.URL, "redis", "",
		"URL of Redis; prefer REDIS_URL, since other users can see passwords on the command line (default REDIS_URL; for locks REDIS_LOCK_URLS)")
	f.StringVar(&c.TemporalNamespace, temporalNamespaceFlag, "default", "the workers' Temporal namespace; TEMPORAL_NAMESPACE sets the default")
	f.StringVar(&c.Namespace, "namespace", "",
		"prefix of the Redis keys, if the workers set one; not Temporal's namespace (default REDIS_NAMESPACE, else derived from the Temporal namespace)")
	timeoutUsage := "how long to wait for Redis"
	if c.ReadsLocks {
		timeoutUsage = "time limit; a value that you pass covers the whole command, " +
			"whereas the default covers everything except the scan of Redis for a listing, which may then take any time"
	}
	f.DurationVar(&c.Timeout, "timeout", 10*time.Second, timeoutUsage)
}

// AddEventFlags adds the flags of commands that show events.
func (c *Connection) AddEventFlags(f *pflag.FlagSet) {
	f.StringVar(&c.ChannelPrefix, "channel-prefix", "", "prefix of the channels, if the workers set one (ChannelPrefix)")
	f.BoolVar(&c.Sharded, "sharded", false, "the workers publish by sharded pub/sub (ShardedEvents)")
	f.StringVar(&c.TemporalAddress, "temporal", "",
		"host:port of Temporal, to see terminations and other changes that no worker publishes; or env, to connect as the temporal CLI does: "+
			"by the TEMPORAL_* variables and the default profile, with TLS and API keys (default: none)")
	f.StringVar(&c.TemporalProfile, "temporal-profile", "", "connect to Temporal with this profile of the temporal CLI")
}

// LockURLsVariable is the variable with the URLs of the lock masters.
const LockURLsVariable = "REDIS_LOCK_URLS"

// environment returns the environment variables as the plugin should see them. It hides REDIS_LOCK_URLS if --redis is
// given, or if the command reads no locks. A plugin always needs a main Redis, so if the command reads locks and
// REDIS_URL is not set, the plugin gets an embedded Redis as a placeholder.
func (c *Connection) environment(env Lookup) Lookup {
	return func(name string) (string, bool) {
		value, ok := env(name)
		switch {
		case name == LockURLsVariable && (c.URL != "" || !c.ReadsLocks):
			return "", false
		case name == "REDIS_URL" && value == "" && c.ReadsLocks:
			return "embedded://", true
		}
		return value, ok
	}
}

// redisURL returns the URL, or URLs, of the Redis that the command reads.
func (c *Connection) redisURL(env Lookup) string {
	var masters string
	if c.ReadsLocks {
		masters, _ = env(LockURLsVariable)
	}
	url, _ := env("REDIS_URL")
	return cmp.Or(c.URL, strings.TrimSpace(masters), strings.TrimSpace(url))
}

// KeyNamespace returns the namespace of the keys.
func (c *Connection) KeyNamespace(env Lookup) string {
	fromEnv, _ := env("REDIS_NAMESPACE")
	return cmp.Or(c.Namespace, fromEnv, keys.NamespaceFor(c.TemporalNamespace))
}

// ConcurrentRequests is how many requests a command has in flight if it needs one for each item of a list.
const ConcurrentRequests = 8

// PluginUser is the part of a command that needs Redis.
type PluginUser = func(context.Context, *worker.Plugin) error

// WithPlugin calls do with a plugin that has the workers' settings, and closes it. --timeout bounds the whole call.
func (c *Connection) WithPlugin(ctx context.Context, s Streams, env Lookup, do PluginUser) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return c.usePlugin(ctx, s, env, do)
}

// WithPluginForListing calls do with a plugin, like WithPlugin, for work whose duration grows with the size of Redis.
// Each of its round trips has a timeout, so only an explicit --timeout bounds the whole call.
func (c *Connection) WithPluginForListing(ctx context.Context, s Streams, env Lookup, do PluginUser) error {
	if c.flagSet.Changed("timeout") {
		return c.WithPlugin(ctx, s, env, do)
	}
	return c.usePlugin(ctx, s, env, do)
}

func (c *Connection) usePlugin(ctx context.Context, s Streams, env Lookup, do PluginUser) error {
	plugin, err := c.NewPlugin(env, s.Warnings())
	if err != nil {
		return err
	}
	defer func() { _ = plugin.Close(context.WithoutCancel(ctx)) }() // this plugin publishes nothing, so no event can be lost

	err = do(ctx, plugin)
	timedOut := err != nil && rediserr.Classify(ctx, err) == rediserr.Canceled
	if timedOut && !errors.Is(err, redisstate.ErrUnavailable) {
		return fmt.Errorf("%w; Redis did not respond within --timeout; temporal-redis doctor shows why", err)
	}
	return err
}

// These errors replace the plugin's own, whose messages refer to Go options that a user of this command cannot set.
var (
	ErrNoRedis  = errors.New("no Redis given; set REDIS_URL (for locks REDIS_LOCK_URLS), or use --redis redis://localhost:6379")
	ErrEmbedded = errors.New("embedded:// is a Redis inside the worker's process, which no other process can see; " +
		"give the workers a Redis server, and name it by REDIS_URL or --redis")
)

// NewPlugin creates the plugin, after applying each function in changes to its options. It does not connect yet.
func (c *Connection) NewPlugin(env Lookup, log *slog.Logger, changes ...func(*worker.Options)) (*worker.Plugin, error) {
	url := c.redisURL(env)
	switch {
	case url == "":
		return nil, ErrNoRedis
	case strings.Contains(url, "embedded://"):
		return nil, ErrEmbedded
	}

	o := worker.Options{
		Redis: redisstate.Options{
			URL:           c.URL,
			Namespace:     c.Namespace,
			FixedTTL:      true, // reading a config here does not extend its TTL
			SlowThreshold: -1,   // keeps warnings about slow commands out of the output if Redis is far away
		},
		Environment:       c.environment(env),
		TemporalNamespace: c.TemporalNamespace,
		ChannelPrefix:     c.ChannelPrefix,
		ShardedEvents:     c.Sharded,
		Registerer:        prometheus.NewRegistry(),
		Logger:            log,
	}
	for _, change := range changes {
		change(&o)
	}
	return worker.NewPlugin(o)
}

// MainURL returns the URL of the main Redis, as opposed to the lock masters, or "" if none is configured.
func (c *Connection) MainURL(env Lookup) string {
	url, _ := env("REDIS_URL")
	return cmp.Or(c.URL, strings.TrimSpace(url))
}

// Lookup reads a variable of the environment, like os.LookupEnv.
type Lookup = func(string) (string, bool)
