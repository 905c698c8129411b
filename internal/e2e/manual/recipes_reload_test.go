package manual

import (
	"context"
	"errors"
	"fmt"
	"log"
	"testing"

	"github.com/redis/go-redis/v9"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

// Load configs again from the Source.

func reloadConfigs(ctx context.Context, store *redisstate.Store, source redisstate.Source) error {
	for key, err := range store.Scan(ctx, redisstate.Scope{}) {
		if err != nil {
			return err
		}
		if err := reloadConfig(ctx, store, source, key); errors.Is(err, temporalredis.ErrNotFound) {
			log.Printf("kept %q, which the Source does not have", key.ID)
		} else if err != nil {
			return fmt.Errorf("reload %q: %w", key.ID, err)
		}
	}
	return nil
}

func reloadConfig(ctx context.Context, store *redisstate.Store, source redisstate.Source, key temporalredis.Key) error {
	entry, err := source.Load(ctx, key)
	if err != nil {
		return err
	}
	entry.ID = key.ID
	right, refErr := store.RefOf(entry)
	stored, getErr := store.Get(ctx, key)
	if err := errors.Join(refErr, getErr); err != nil || stored.Ref == right {
		return err
	}
	log.Printf("replacing %s@%s", key.ID, stored.Ref.Digest)
	_, err = store.Set(ctx, entry)
	return err
}

func TestRecipe_of_reloading_replaces_wrong_configs_and_loses_none(t *testing.T) {
	t.Parallel()
	ctx, client := t.Context(), redis.NewClient(&redis.Options{Addr: mini.Start(t).Addr(), ContextTimeoutEnabled: true})
	defer client.Close()
	var options redisstate.Options
	writer, err := redisstate.NewStore(client, options)
	testinfra.Must(t, err)
	defer writer.Close()
	before, err := writer.Set(ctx,
		temporalredis.Entry{ID: "wrong", Value: "of another tenant"},
		temporalredis.Entry{ID: "right", Workflow: "order", Value: "of right"},
		temporalredis.Entry{ID: "only-in-redis", Value: "of only-in-redis"},
	)
	testinfra.Must(t, err)
	source := temporalredis.SourceFunc(func(_ context.Context, key temporalredis.Key) (temporalredis.Entry, error) {
		if key.ID == "only-in-redis" {
			return temporalredis.Entry{}, temporalredis.ErrNotFound
		}
		return temporalredis.Entry{Value: "of " + key.ID}, nil
	})

	testinfra.Must(t, reloadConfigs(ctx, writer, source))

	reader, err := redisstate.NewStore(client, options) // it has nothing in memory, and no Source
	testinfra.Must(t, err)
	defer reader.Close()
	for _, ref := range before {
		if _, err := reader.Get(ctx, ref.Key()); err != nil {
			t.Errorf("the old reference to %s: %v", ref.ID, err)
		}
		got, err := reader.Get(ctx, redisstate.ID(ref.ID))
		if want := `"of ` + ref.ID + `"`; err != nil || string(got.JSON()) != want {
			t.Errorf("got %s and %v; want %s", got.JSON(), err, want)
		}
	}
	if n, err := reader.Count(ctx, redisstate.Scope{Workflow: "order"}); n != 1 {
		t.Errorf("got %d configs of the workflow and %v; want the right config to stay in it", n, err)
	}
}
