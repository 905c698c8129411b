package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func config(s streams, env lookup) *cobra.Command {
	var (
		c        connection
		workflow string
		asJSON   bool
	)
	cmd := &cobra.Command{
		Use: "config ID | --workflow ID", Short: "Print a stored config, or list those of a workflow",
		Long: "Print the current content of the id. ID@sha256:... prints the content of a reference in history.",
		Args: func(_ *cobra.Command, ids []string) error {
			if (workflow == "") == (len(ids) == 0) || len(ids) > 1 {
				return errors.New("it takes one id of a config, or --workflow and an id")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, ids []string) error {
			return c.with(cmd.Context(), s, env, func(ctx context.Context, plugin *worker.Plugin) error {
				if err := plugin.Check(ctx); err != nil { // its error says why Redis does not answer
					return err
				}
				store, err := plugin.Store(ctx)
				if err != nil {
					return err
				}
				if workflow == "" {
					return printConfig(ctx, s.out, store, ids[0], c.prefix(env))
				}
				found, err := configsOf(ctx, store, workflow)
				switch {
				case err != nil:
					return err
				case asJSON:
					return printJSON(s.out, found)
				case len(found) == 0:
					_, err = fmt.Fprintf(s.out, "the workflow %q has no configs in the namespace %s\n", workflow, c.prefix(env))
					return err
				}
				rows := [][]string{{"ID", "EXPIRES IN"}}
				for _, one := range found {
					rows = append(rows, []string{quoted(one.ID), one.expires()})
				}
				_, err = io.WriteString(s.out, aligned(rows))
				return err
			})
		},
	}
	c.flags(cmd.Flags())
	cmd.Flags().StringVar(&workflow, "workflow", "", "list the configs that were saved for this workflow")
	cmd.Flags().BoolVar(&asJSON, "json", false, "one JSON array instead of a table, with --workflow; a config is always printed as JSON")
	return cmd
}

func printConfig(ctx context.Context, out io.Writer, store *redisstate.Store, id, namespace string) error {
	key := redisstate.ID(id)
	if i := strings.LastIndex(id, "@sha256:"); i > 0 {
		key = redisstate.Key{ID: id[:i], Digest: redisstate.Digest(id[i+1:])}
	}
	found, err := store.Get(ctx, key)
	if errors.Is(err, redisstate.ErrNotFound) {
		return fmt.Errorf("there is no config %q in the namespace %s: it expired or was never saved there; "+
			"--workflow lists those of a workflow, and --namespace chooses another namespace", id, namespace)
	}
	if err != nil {
		return err
	}
	return printJSON(out, found.JSON())
}

// savedConfig is a config in the list of a workflow.
type savedConfig struct {
	ID  string `json:"id"`
	TTL *int64 `json:"ttl_ms"` // null if it does not expire
}

func (c savedConfig) expires() string {
	if c.TTL == nil {
		return "never"
	}
	return (time.Duration(*c.TTL) * time.Millisecond).Round(time.Second).String()
}

func configsOf(ctx context.Context, store *redisstate.Store, workflow string) ([]savedConfig, error) {
	found := []savedConfig{}
	for key, err := range store.Scan(ctx, redisstate.Scope{Workflow: workflow}) {
		if err != nil {
			return nil, err
		}
		left, err := store.TTL(ctx, key)
		if errors.Is(err, redisstate.ErrNotFound) { // meanwhile
			continue
		}
		if err != nil {
			return nil, err
		}
		one := savedConfig{ID: key.ID}
		if ms := left.Milliseconds(); left >= 0 {
			one.TTL = &ms
		}
		found = append(found, one)
	}
	return found, nil
}
