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

// configCommand holds the flags of config.
type configCommand struct {
	connection
	workflow string
	asJSON   bool
}

func config(s streams, env lookup) *cobra.Command {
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
	c.flags(f)
	f.StringVar(&c.workflow, "workflow", "", "list the configs that were saved for this workflow")
	f.BoolVar(&c.asJSON, "json", false, "with --workflow, print a JSON array instead of a table; a config is always printed as JSON")
	return cmd
}

func (c *configCommand) run(ctx context.Context, s streams, env lookup, ids []string) error {
	return c.withPlugin(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		if err := plugin.Check(ctx); err != nil { // its error explains why Redis does not respond
			return err
		}
		store, err := plugin.Store(ctx)
		if err != nil {
			return err
		}
		if c.workflow == "" {
			return printConfig(ctx, s.out, store, ids[0], c.keyNamespace(env))
		}
		return c.listConfigs(ctx, s.out, store, c.keyNamespace(env))
	})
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

// listConfigs prints the configs of the workflow.
func (c *configCommand) listConfigs(ctx context.Context, out io.Writer, store *redisstate.Store, namespace string) error {
	found, err := configsOf(ctx, store, c.workflow)
	if err != nil {
		return err
	}
	if c.asJSON {
		return printJSON(out, found)
	}
	if len(found) == 0 {
		_, err = fmt.Fprintf(out, "the workflow %q has no configs in the namespace %s\n", c.workflow, namespace)
		return err
	}

	rows := [][]string{{"ID", "EXPIRES IN"}}
	for _, one := range found {
		rows = append(rows, []string{quoted(one.ID), one.expires()})
	}
	_, err = io.WriteString(out, aligned(rows))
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

func configsOf(ctx context.Context, store *redisstate.Store, workflow string) ([]savedConfig, error) {
	found := []savedConfig{} // not nil, which would be null in JSON
	for key, err := range store.Scan(ctx, redisstate.Scope{Workflow: workflow}) {
		if err != nil {
			return nil, err
		}
		left, err := store.TTL(ctx, key)
		if errors.Is(err, redisstate.ErrNotFound) { // it has expired since the scan
			continue
		}
		if err != nil {
			return nil, err
		}
		one := savedConfig{ID: key.ID}
		if left >= 0 {
			one.TTL = new(left.Milliseconds())
		}
		found = append(found, one)
	}
	return found, nil
}
