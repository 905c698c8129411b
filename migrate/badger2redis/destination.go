package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/redisstate"
)

// destination is the Redis of the new workers.
type destination struct {
	conn    *redisstate.Conn
	store   *redisstate.Store
	options redisstate.Options
	space   keys.Space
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
	space, _ := keys.NewSpace(o.Namespace, "") // NewStore has checked it
	return &destination{conn: conn, store: store, options: o, space: space}, nil
}

func (d *destination) close() error { return errors.Join(d.store.Close(), d.conn.Close()) }

// checkSize returns an error for a value that is too large for the store, so that a dry run reports such values too.
func (d *destination) checkSize(size int) error {
	if limit := cmp.Or(d.options.MaxConfigBytes, redisstate.DefaultMaxConfigBytes); size > limit {
		return fmt.Errorf("%w: %d bytes; raise REDIS_MAX_CONFIG_BYTES (%d) here and for the workers", redisstate.ErrTooLarge, size, limit)
	}
	return nil
}

// keyOf returns the key of an entry in Redis.
func (d *destination) keyOf(e entry) string {
	if name, isMetadata := e.metadataName(); isMetadata {
		return d.space.Metadata(name)
	}
	return d.space.Config(e.key)
}

// masterOf returns the address of the master that has a key.
func (d *destination) masterOf(ctx context.Context, key string) (string, error) {
	cluster, isCluster := d.conn.Client().(*redis.ClusterClient)
	if !isCluster {
		return d.conn.Endpoint(), nil
	}
	master, err := cluster.MasterForKey(ctx, key)
	if err != nil {
		return "", fmt.Errorf("find the master of a key: %w", err)
	}
	return master.Options().Addr, nil
}

// readMemory returns the memory of each master that responds, by address.
func (d *destination) readMemory(ctx context.Context) (map[string]memory.Usage, error) {
	var mu sync.Mutex // ForEachMaster calls its function concurrently
	usages := make(map[string]memory.Usage)
	read := func(ctx context.Context, address string, master redis.UniversalClient) error {
		info, err := master.Info(ctx).Result()
		if err != nil && !memory.IsUnsupported(ctx, err) {
			return rediserr.Wrap(ctx, "read the memory of "+address, "", err)
		}
		mu.Lock()
		defer mu.Unlock()
		usages[address] = memory.ParseUsage(info, d.options.MaxMemory)
		return nil
	}
	cluster, isCluster := d.conn.Client().(*redis.ClusterClient)
	if !isCluster {
		return usages, read(ctx, d.conn.Endpoint(), d.conn.Client())
	}
	return usages, slotmap.ForEachMaster(ctx, cluster, func(ctx context.Context, master *redis.Client) error {
		return read(ctx, master.Options().Addr, master)
	})
}

func (d *destination) compressedSize(value []byte) int {
	return len(envelope.Envelope{Compression: string(d.options.Compression), Limit: d.options.MaxConfigBytes}.Seal("", "", value))
}

// memoryOf estimates the bytes that a key takes in Redis.
func (d *destination) memoryOf(key string, valueBytes int) int64 {
	const (
		tableBytes      = 100 // Redis' object, and its entries in the tables of keys and of TTLs
		stringBytes     = 6   // Redis' header of a string
		headerBytes     = 40  // see package envelope
		encryptionBytes = 40
	)
	if d.options.Keys != nil {
		valueBytes += encryptionBytes
	}
	return int64(tableBytes + allocated(stringBytes+len(key)) + allocated(stringBytes+headerBytes+valueBytes))
}

// allocated rounds a size up as jemalloc does, which has four sizes for each doubling: 2,100 bytes take 2,560.
func allocated(bytes int) int {
	step := max(1<<bits.Len(uint(bytes))/8, 16)
	return (bytes + step - 1) / step * step
}
