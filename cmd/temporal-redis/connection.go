package main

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

// connection holds the flags that say which servers, keys and channels the workers use. Every command that reads Redis
// embeds it.
type connection struct {
	url           string
	namespace     string // the prefix of the Redis keys
	channelPrefix string
	sharded       bool // the workers publish events by sharded pub/sub
	timeout       time.Duration

	temporalAddress   string // host:port or fromEnvironment; may be empty
	temporalProfile   string
	temporalNamespace string

	readsLocks bool // the command reads the lock masters, and needs no other Redis

	flagSet *pflag.FlagSet
}

// flags adds the flags that all commands have.
func (c *connection) flags(f *pflag.FlagSet) {
	c.flagSet = f
	f.StringVar(&c.url, "redis", "",
		"URL of Redis; prefer REDIS_URL, since other users can see passwords on the command line (default REDIS_URL; for locks REDIS_LOCK_URLS)")
	f.StringVar(&c.temporalNamespace, "temporal-namespace", "default", "the workers' Temporal namespace")
	f.StringVar(&c.namespace, "namespace", "",
		"prefix of the Redis keys, if the workers set one; not Temporal's namespace (default REDIS_NAMESPACE, else derived from the Temporal namespace)")
	timeoutUsage := "how long to wait for Redis"
	if c.readsLocks {
		timeoutUsage = "time limit; a value that you pass covers the whole command, " +
			"whereas the default covers everything except the scan of Redis for a listing, which may then take any time"
	}
	f.DurationVar(&c.timeout, "timeout", 10*time.Second, timeoutUsage)
}

// eventFlags adds the flags of commands that show events.
func (c *connection) eventFlags(f *pflag.FlagSet) {
	f.StringVar(&c.channelPrefix, "channel-prefix", "", "prefix of the channels, if the workers set one (ChannelPrefix)")
	f.BoolVar(&c.sharded, "sharded", false, "the workers publish by sharded pub/sub (ShardedEvents)")
	f.StringVar(&c.temporalAddress, "temporal", "",
		"host:port of Temporal, to see terminations and other changes that no worker publishes; or env, to connect as the temporal CLI does: "+
			"by the TEMPORAL_* variables and the default profile, with TLS and API keys (default: none)")
	f.StringVar(&c.temporalProfile, "temporal-profile", "", "connect to Temporal with this profile of the temporal CLI")
}

// lockURLsVariable is the variable with the URLs of the lock masters.
const lockURLsVariable = "REDIS_LOCK_URLS"

// environment returns the environment variables as the plugin should see them. It hides REDIS_LOCK_URLS if --redis is
// given, or if the command reads no locks. A plugin always needs a main Redis, so if the command reads locks and
// REDIS_URL is not set, the plugin gets an embedded Redis as a placeholder.
func (c *connection) environment(env lookup) lookup {
	return func(name string) (string, bool) {
		value, ok := env(name)
		switch {
		case name == lockURLsVariable && (c.url != "" || !c.readsLocks):
			return "", false
		case name == "REDIS_URL" && value == "" && c.readsLocks:
			return "embedded://", true
		}
		return value, ok
	}
}

// redisURL returns the URL, or URLs, of the Redis that the command reads.
func (c *connection) redisURL(env lookup) string {
	var masters string
	if c.readsLocks {
		masters, _ = env(lockURLsVariable)
	}
	url, _ := env("REDIS_URL")
	return cmp.Or(c.url, strings.TrimSpace(masters), strings.TrimSpace(url))
}

// keyNamespace returns the namespace of the keys.
func (c *connection) keyNamespace(env lookup) string {
	fromEnv, _ := env("REDIS_NAMESPACE")
	return cmp.Or(c.namespace, fromEnv, keys.NamespaceFor(c.temporalNamespace))
}

// concurrentRequests is how many requests a command has in flight if it needs one for each item of a list.
const concurrentRequests = 8

// pluginUser is the part of a command that needs Redis.
type pluginUser = func(context.Context, *worker.Plugin) error

// withPlugin calls do with a plugin that has the workers' settings, and closes it. --timeout bounds the whole call.
func (c *connection) withPlugin(ctx context.Context, s streams, env lookup, do pluginUser) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.usePlugin(ctx, s, env, do)
}

// withPluginForListing calls do with a plugin, like withPlugin, for work whose duration grows with the size of Redis.
// Each of its round trips has a timeout, so only an explicit --timeout bounds the whole call.
func (c *connection) withPluginForListing(ctx context.Context, s streams, env lookup, do pluginUser) error {
	if c.flagSet.Changed("timeout") {
		return c.withPlugin(ctx, s, env, do)
	}
	return c.usePlugin(ctx, s, env, do)
}

func (c *connection) usePlugin(ctx context.Context, s streams, env lookup, do pluginUser) error {
	plugin, err := c.newPlugin(env, s.warnings())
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
	errNoRedis  = errors.New("no Redis given; set REDIS_URL (for locks REDIS_LOCK_URLS), or use --redis redis://localhost:6379")
	errEmbedded = errors.New("embedded:// is a Redis inside the worker's process, which no other process can see; " +
		"give the workers a Redis server, and name it by REDIS_URL or --redis")
)

// newPlugin creates the plugin, after applying each function in changes to its options. It does not connect yet.
func (c *connection) newPlugin(env lookup, log *slog.Logger, changes ...func(*worker.Options)) (*worker.Plugin, error) {
	url := c.redisURL(env)
	switch {
	case url == "":
		return nil, errNoRedis
	case strings.Contains(url, "embedded://"):
		return nil, errEmbedded
	}

	o := worker.Options{
		Redis: redisstate.Options{
			URL:           c.url,
			Namespace:     c.namespace,
			FixedTTL:      true, // reading a config here does not extend its TTL
			SlowThreshold: -1,   // keeps warnings about slow commands out of the output if Redis is far away
		},
		Environment:       c.environment(env),
		TemporalNamespace: c.temporalNamespace,
		ChannelPrefix:     c.channelPrefix,
		ShardedEvents:     c.sharded,
		Registerer:        prometheus.NewRegistry(),
		Logger:            log,
	}
	for _, change := range changes {
		change(&o)
	}
	return worker.NewPlugin(o)
}

// mainURL returns the URL of the main Redis, as opposed to the lock masters, or "" if none is configured.
func (c *connection) mainURL(env lookup) string {
	url, _ := env("REDIS_URL")
	return cmp.Or(c.url, strings.TrimSpace(url))
}
