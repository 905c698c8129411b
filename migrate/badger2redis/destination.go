package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
)

// redisOptions returns the options that a worker would take from the same variables, changed by the flags.
func (c command) redisOptions(s settings) (redisstate.Options, error) {
	const off = -1
	o, err := redisstate.OptionsFromEnv(redisstate.Options{
		Namespace:      s.namespace,
		TTL:            s.ttl,
		FixedTTL:       true, // --verify must not extend times to live
		NearCacheBytes: off,  // --verify must read from Redis
		SlowThreshold:  off,
		Registerer:     prometheus.NewRegistry(),
		Logger:         slog.New(slog.NewTextHandler(c.stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}, c.env)
	switch {
	case err != nil:
		return o, err
	case o.URL == "":
		return o, errors.New("no Redis given; set REDIS_URL, like redis://localhost:6379")
	case strings.HasPrefix(o.URL, "embedded:"):
		return o, errors.New("embedded:// is a Redis inside this process, which ends with it; set REDIS_URL to the workers' Redis server")
	}
	o.Namespace = cmp.Or(o.Namespace, keys.NamespaceFor(s.temporalNamespace))
	o.TTL = cmp.Or(o.TTL, redisstate.DefaultTTL)
	return o, nil
}

// destination is the Redis of the new workers.
type destination struct {
	conn  *redisstate.Conn
	store *redisstate.Store
}

// openDestination connects to Redis, and checks that it answers.
func openDestination(ctx context.Context, o redisstate.Options) (*destination, error) {
	conn, err := redisstate.Connect(ctx, o)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Inspect(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	store, err := redisstate.NewStore(conn.Client(), o)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &destination{conn: conn, store: store}, nil
}

func (d *destination) close() error { return errors.Join(d.store.Close(), d.conn.Close()) }
