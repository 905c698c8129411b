package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/worker"
)

// eraseCommand holds the flags of erase.
type eraseCommand struct {
	cli.Connection
	options worker.EraseOptions
}

func erase(s cli.Streams, env cli.Lookup) *cobra.Command {
	c := eraseCommand{ReadsLocks: true}
	cmd := &cobra.Command{
		Use:   "erase PREFIX",
		Short: "Delete a tenant's data",
		Long: "Delete the data whose names start with PREFIX, which has to end with a slash, and that of the unnamed children of\n" +
			"the tenant's workflows. It refuses while the tenant has open workflows. If it is interrupted, run it again.",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 || len(args[0]) < 2 || !strings.HasSuffix(args[0], "/") {
				return errors.New("expected a tenant's id and a slash, such as customer-7/")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), s, env, args[0]) },
	}
	f := cmd.Flags()
	c.AddFlags(f)
	f.StringVar(&c.TemporalAddress, "temporal", "",
		"host:port of Temporal, to ask it which workflows are open; or env, to connect as the temporal CLI does (default: only Redis is checked)")
	f.StringVar(&c.TemporalProfile, "temporal-profile", "", "connect to Temporal with this profile of the temporal CLI")
	f.BoolVar(&c.options.DryRun, "dry-run", false, "delete nothing, and print what would be deleted")
	f.BoolVar(&c.options.Force, "force", false, "erase even if the tenant has open workflows")
	return cmd
}

func (c *eraseCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup, prefix string) error {
	if c.MainURL(env) == "" {
		return errors.New("no Redis given; set REDIS_URL, and REDIS_LOCK_URLS if the workers have lock masters")
	}
	if masters, _ := env(cli.LockURLsVariable); masters != "" && c.URL != "" {
		cli.Warn(s, "with --redis, the lock masters in %s are left as they are; use REDIS_URL to erase them too", cli.LockURLsVariable)
	}
	if c.TemporalAddress != "" || c.TemporalProfile != "" {
		options, err := c.TemporalOptions(env)
		if err != nil {
			return err
		}
		if c.options.Temporal, err = cli.NewTemporalClient(ctx, options); err != nil {
			return err
		}
	}

	var scanned int
	var shownAt time.Time
	c.options.OnProgress = func(scannedNow, deleted int) {
		scanned = scannedNow
		if time.Since(shownAt) >= eraseProgressEvery {
			shownAt = time.Now()
			_, _ = fmt.Fprintf(s.Err, "scanned %d keys, deleted %d\n", scanned, deleted)
		}
	}
	return c.WithPluginForListing(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		report, err := plugin.Erase(ctx, prefix, c.options)
		switch {
		case errors.Is(err, worker.ErrOpenWorkflows):
			return fmt.Errorf("%w. End them, or pass --force. If they were terminated, pass --temporal to see that", err)
		case err != nil:
			c.printDeleted(s, report)
			return fmt.Errorf("%w; the erasure is incomplete, so run it again", err)
		case len(report.Deleted) == 0:
			cli.WarnOfWrongPrefix(ctx, s, env, &c.Connection)
			_, _ = fmt.Fprintf(s.Out, "Found nothing of %s in %s (scanned %d keys); --temporal-namespace chooses another namespace.\n",
				cli.Quoted(prefix), c.KeyNamespace(env), scanned)
		}
		c.printDeleted(s, report)
		if c.options.Temporal == nil && !c.options.Force {
			_, _ = fmt.Fprintln(s.Out, "Only Redis was checked for open workflows; --temporal also asks Temporal.")
		}
		if len(report.Open) > 0 {
			_, _ = fmt.Fprintf(s.Out, "Without --force, open workflows prevent the erasure, such as %s (%d in all).\n",
				cli.Quoted(report.Open[0]), len(report.Open))
		}
		_, err = fmt.Fprintf(s.Out, "Not deleted, but expires:\n  %s\n", strings.Join(report.Expiring, "\n  "))
		return err
	})
}

// eraseProgressEvery is the shortest interval between two lines of progress.
const eraseProgressEvery = time.Second

func (c *eraseCommand) printDeleted(s cli.Streams, report worker.EraseReport) {
	if len(report.Deleted) == 0 {
		return
	}
	heading := "Deleted:"
	if c.options.DryRun {
		heading = "Would delete:"
	}
	_, _ = fmt.Fprintln(s.Out, heading)
	for _, kind := range slices.Sorted(maps.Keys(report.Deleted)) {
		_, _ = fmt.Fprintf(s.Out, "%8d %s\n", report.Deleted[kind], kind)
	}
	if len(report.OtherConfigs) > 0 {
		_, _ = fmt.Fprintln(s.Out, "The configs include these, which the tenant's workflows have saved under other names:")
	}
	for _, id := range report.OtherConfigs {
		_, _ = fmt.Fprintln(s.Out, " ", cli.Quoted(id))
	}
}
