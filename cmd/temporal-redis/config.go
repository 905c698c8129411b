package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// configCommand holds the flags of config.
type configCommand struct {
	cli.Connection
	workflow string
	asJSON   bool
}

func config(s cli.Streams, env cli.Lookup) *cobra.Command {
	var c configCommand
	cmd := &cobra.Command{
		Use:   "config ID | --workflow ID",
		Short: "Print a stored config, or list those of a workflow",
		Long:  "Print the current content of a config. ID@sha256:... prints the content that a reference in history points to.",
		Args: func(_ *cobra.Command, ids []string) error {
			oneConfig := c.workflow == "" && len(ids) == 1
			oneWorkflow := c.workflow != "" && len(ids) == 0
			if !oneConfig && !oneWorkflow {
				return errors.New("expected one config id, or --workflow with a workflow id")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, ids []string) error { return c.run(cmd.Context(), s, env, ids) },
	}
	f := cmd.Flags()
	c.AddFlags(f)
	f.StringVar(&c.workflow, "workflow", "", "list the configs that were saved for this workflow")
	f.BoolVar(&c.asJSON, "json", false, "with --workflow, print a JSON array instead of a table; a config is always printed as JSON")
	return cmd
}

func (c *configCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup, ids []string) error {
	return c.WithPlugin(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		if err := plugin.Check(ctx); err != nil { // its error explains why Redis does not respond
			return err
		}
		store, err := plugin.Store(ctx)
		if err != nil {
			return err
		}
		if c.workflow == "" {
			return c.printConfig(ctx, s, env, store, ids[0])
		}
		return c.listConfigs(ctx, s, env, store)
	})
}

func (c *configCommand) printConfig(ctx context.Context, s cli.Streams, env cli.Lookup, store *redisstate.Store, id string) error {
	key := redisstate.ID(id)
	if i := strings.LastIndex(id, "@sha256:"); i > 0 {
		key = redisstate.Key{ID: id[:i], Digest: redisstate.Digest(id[i+1:])}
	}
	found, err := store.Get(ctx, key)
	if errors.Is(err, redisstate.ErrNotFound) {
		cli.WarnOfWrongPrefix(ctx, s, env, &c.Connection)
		return fmt.Errorf("there is no config %q in the namespace %s: it expired or was never saved there; "+
			"--workflow lists those of a workflow, and --temporal-namespace chooses another namespace", id, c.KeyNamespace(env))
	}
	if err != nil {
		return err
	}
	return cli.PrintJSON(s.Out, found.JSON())
}

// listConfigs prints the configs of the workflow.
func (c *configCommand) listConfigs(ctx context.Context, s cli.Streams, env cli.Lookup, store *redisstate.Store) error {
	found, err := configsOf(ctx, store, c.workflow)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		cli.WarnOfWrongPrefix(ctx, s, env, &c.Connection)
	}
	if c.asJSON {
		return cli.PrintJSON(s.Out, found)
	}
	if len(found) == 0 {
		_, err = fmt.Fprintf(s.Out, "the workflow %q has no configs in the namespace %s\n", c.workflow, c.KeyNamespace(env))
		return err
	}

	rows := [][]string{{"ID", "EXPIRES IN"}}
	for _, one := range found {
		rows = append(rows, []string{cli.Quoted(one.ID), one.expires()})
	}
	_, err = io.WriteString(s.Out, cli.Aligned(rows))
	return err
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

// configsOf returns the configs of a workflow. It reads their TTLs concurrently, because each takes a round trip.
func configsOf(ctx context.Context, store *redisstate.Store, workflow string) ([]savedConfig, error) {
	var keys []redisstate.Key
	for key, err := range store.Scan(ctx, redisstate.Scope{Workflow: workflow}) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}

	found := make([]savedConfig, len(keys))
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(cli.ConcurrentRequests)
	for i, key := range keys {
		requests.Go(func() error {
			left, err := store.TTL(ctx, key)
			if errors.Is(err, redisstate.ErrNotFound) { // it has expired since the scan
				return nil
			}
			found[i].ID = key.ID
			if left >= 0 {
				found[i].TTL = new(left.Milliseconds())
			}
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(found, func(c savedConfig) bool { return c.ID == "" }), nil
}
