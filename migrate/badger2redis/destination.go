package main

import (
	"context"
	"errors"

	"github.com/compozy/temporal-redis/redisstate"
)

// destination is the Redis of the new workers.
type destination struct {
	conn  *redisstate.Conn
	store *redisstate.Store
}

// openDestination connects to Redis and checks that it responds.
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
