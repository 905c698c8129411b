//go:build integration

package pgstate_test

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/examples/pgstate"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
)

// README.md shows the next two functions.

func newStates(ctx context.Context, plugin *temporalredis.Plugin, pool *pgxpool.Pool) (*pgstate.States, error) {
	client, options, err := plugin.Redis(ctx) // with the plugin's key prefix and encryption keys
	if err != nil {
		return nil, err
	}
	return pgstate.New(pool, client, options) // a pool for the primary, since replicas lag
}

func finish(ctx context.Context, states *pgstate.States, lease *locking.Lease, id string) error {
	return states.Change(ctx, id, func(ctx context.Context, tx pgx.Tx) error {
		if err := pgstate.Guard(ctx, tx, lease); err != nil { // an activity gets its lease from locking.FromContext
			return err
		}
		_, err := tx.Exec(ctx, "UPDATE states SET status = 'SUCCESS' WHERE id = $1", id)
		return err
	})
}

var _ = guardWrite

// guardWrite has the sample of docs/locks.md, which the tests only compile.
func guardWrite(ctx context.Context, tx pgx.Tx) error {
	lease, ok := locking.FromContext(ctx)
	if !ok {
		return errors.New("this activity holds no lock; schedule it with WithLock, or inside RunLocked")
	}
	if err := pgstate.Guard(ctx, tx, lease); err != nil {
		return err // ErrStaleFence: a later holder has written
	}
	_, err := tx.Exec(ctx, "UPDATE states SET status = 'SUCCESS'")
	return err
}

func TestReadme_caches_rows_encrypted_and_under_the_prefix_of_the_plugin(t *testing.T) {
	t.Parallel()
	ctx, must := t.Context(), testinfra.Must
	server := redistest.Start(t)
	environment := map[string]string{"REDIS_URL": server.URL(), "REDIS_ENCRYPTION_KEYS": "k1:" + base64.StdEncoding.EncodeToString([]byte("a key of 32 bytes, for this test"))}
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Environment: func(name string) (string, bool) { return environment[name], environment[name] != "" },
		Logger:      slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(), TemporalNamespace: "default",
	})
	must(t, err)
	defer plugin.Close(ctx)
	pool, err := pgxpool.New(ctx, pgtest.Start(t).URL())
	must(t, err)
	defer pool.Close()
	_, err = pool.Exec(ctx, pgstate.Schema+"INSERT INTO states VALUES ('run', 'RUNNING')")
	must(t, err)
	locks, err := plugin.Locks(ctx)
	must(t, err)
	lease, err := locks.Acquire(ctx, "run")
	must(t, err)

	states, err := newStates(ctx, plugin, pool)
	must(t, err)
	defer states.Close()
	must(t, finish(ctx, states, lease, "run"))

	client := server.Client(t)
	var cached string
	testinfra.Eventually(t, "a row under the plugin's prefix", func() bool { // a read skips a slow Redis
		if state, err := states.Get(ctx, "run"); err != nil || state.Status != "SUCCESS" {
			t.Fatalf("got %+v, %v; want the status SUCCESS", state, err)
		}
		for _, key := range client.Keys(ctx, "temporal-redis:default:*state:state:{run}").Val() {
			cached = client.Get(ctx, key).Val()
		}
		return cached != ""
	})
	if strings.Contains(cached, "SUCCESS") {
		t.Errorf("Redis has the row in plain text: %q", cached)
	}
}
