//go:build unix

package main

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/redisstate"
)

// newStore opens a store with the settings of the plugin.
func newStore(ctx context.Context, env *harness.Env, o redisstate.Options) (*redisstate.Store, error) {
	o.Logger, o.Registerer = slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	conn, err := redisstate.Connect(ctx, o)
	if err != nil {
		return nil, err
	}
	env.Cleanup(conn.Close)
	store, err := redisstate.NewStore(conn.Client(), o)
	if err == nil {
		env.Cleanup(store.Close)
	}
	return store, err
}

// save saves configs, 100 for each workflow.
func save(ctx context.Context, store *redisstate.Store, configs []*taskconfig.Config) ([]redisstate.Ref, error) {
	var refs []redisstate.Ref
	for first := 0; first < len(configs); first += 500 {
		var entries []redisstate.Entry
		for i, c := range configs[first:min(first+500, len(configs))] {
			entries = append(entries, redisstate.Entry{ID: c.ID, Workflow: workflowOf(first + i), Value: c})
		}
		saved, err := store.Set(ctx, entries...)
		if err != nil {
			return nil, err
		}
		refs = append(refs, saved...)
	}
	return refs, nil
}

// workflowOf returns the id of the workflow that the n-th config belongs to.
func workflowOf(n int) string { return fmt.Sprintf("workflow-%05d", n/100) }
