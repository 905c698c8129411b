package manual

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"testing"

	"github.com/redis/go-redis/v9"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

// Load configs again from the Source.

func reloadConfigs(ctx context.Context, store *redisstate.Store, source redisstate.Source) error {
	var errs []error
	checked := 0
	for key, err := range store.Scan(ctx, redisstate.Scope{}) {
		if err == nil {
			err = reloadConfig(ctx, store, source, key)
		}
		switch {
		case err == nil:
			checked++
		case errors.Is(err, temporalredis.ErrNotFound):
			log.Printf("kept %q, which the Source does not have", key.ID)
		default:
			errs = append(errs, fmt.Errorf("reload %q: %w", key.ID, err))
		}
	}
	log.Printf("checked %d configs", checked)
	if checked == 0 && len(errs) == 0 {
		return errors.New("no config was checked; use the workers' Redis options, TemporalNamespace and Source")
	}
	return errors.Join(errs...)
}

func reloadConfig(ctx context.Context, store *redisstate.Store, source redisstate.Source, key temporalredis.Key) error {
	stored, err := store.Get(ctx, key)
	if err != nil {
		return err
	}
	entry, err := source.Load(ctx, key)
	if err != nil {
		return err
	}
	entry.ID, entry.Workflow = key.ID, cmp.Or(entry.Workflow, stored.Workflow)
	if right, err := store.RefOf(entry); err != nil || right == stored.Ref {
		return err
	}
	log.Printf("replacing %s@%s", key.ID, stored.Ref.Digest)
	_, err = store.Set(ctx, entry)
	return err
}

func TestRecipe_of_reloading_fails_without_the_workers_namespace(t *testing.T) {
	t.Parallel()
	url := "redis://" + mini.Start(t).Addr()
	storeOf := func(namespace string) *redisstate.Store {
		plugin, err := temporalredis.NewPlugin(temporalredis.Options{
			Redis: temporalredis.RedisOptions{URL: url}, TemporalNamespace: namespace, Logger: slog.New(slog.DiscardHandler),
		})
		testinfra.Must(t, err)
		t.Cleanup(func() { _ = plugin.Close(context.Background()) })
		store, err := plugin.Store(t.Context())
		testinfra.Must(t, err)
		return store
	}
	source := temporalredis.SourceFunc(func(context.Context, temporalredis.Key) (temporalredis.Entry, error) {
		return temporalredis.Entry{Value: "right"}, nil
	})
	ofWorkers := storeOf("production")
	_, err := ofWorkers.Set(t.Context(), temporalredis.Entry{ID: "wrong", Value: "of another tenant"})
	testinfra.Must(t, err)

	if err := reloadConfigs(t.Context(), storeOf("default"), source); err == nil {
		t.Error("got no error, although no config was checked")
	}
	testinfra.Must(t, reloadConfigs(t.Context(), ofWorkers, source))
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
		temporalredis.Entry{ID: "wrong", Workflow: "order", Value: "of another tenant"},
		temporalredis.Entry{ID: "right", Workflow: "order", Value: "of right"},
		temporalredis.Entry{ID: "broken", Value: "of broken"},
		temporalredis.Entry{ID: "only-in-redis", Value: "of only-in-redis"},
	)
	testinfra.Must(t, err)
	errBroken := errors.New("the row is broken")
	source := temporalredis.SourceFunc(func(_ context.Context, key temporalredis.Key) (temporalredis.Entry, error) {
		switch key.ID {
		case "only-in-redis":
			return temporalredis.Entry{}, temporalredis.ErrNotFound
		case "broken":
			return temporalredis.Entry{}, errBroken
		}
		return temporalredis.Entry{Value: "of " + key.ID}, nil
	})

	if err := reloadConfigs(ctx, writer, source); !errors.Is(err, errBroken) || errors.Is(err, temporalredis.ErrNotFound) {
		t.Errorf("got %v; want only the error of the broken row", err)
	}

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
	if n, err := reader.Count(ctx, redisstate.Scope{Workflow: "order"}); n != 2 {
		t.Errorf("got %d configs of the workflow and %v; want both to stay in it", n, err)
	}
}
