// Package limits is the command temporal-redis limits, which lists limits and changes them on all workers. The
// package limits that it imports stores their state.
package limits

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/worker"
)

// limitsCommand holds the flags that limits and its subcommands share.
type limitsCommand struct {
	cli.Connection
	asJSON bool

	temporal client.Client // nil without --temporal
}

// Command returns the command limits with its subcommands.
func Command(s cli.Streams, env cli.Lookup) *cobra.Command {
	var c limitsCommand
	cmd := &cobra.Command{
		Use:   "limits",
		Short: "List limits, and override or pause them without a deploy",
		Long: "List the limits of task queues (KIND queue) and of WithLimit and RunLimited (KIND limit): " +
			"why activities wait, the permits " +
			"in use, the tokens left, how many activities wait, how many start in a minute, and how long the backlog will take to drain. " +
			"The accounts of model providers follow, with their remaining quota.\n\n" +
			"The backlog of a task queue is in Temporal, so the columns WAITING and DRAIN include it only with --temporal. " +
			"If the workers have lock masters, set both REDIS_URL and REDIS_LOCK_URLS as they do.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), s, env) },
	}
	c.addFlags(cmd)
	cmd.AddCommand(setLimit(s, env), pauseLimit(s, env), resumeLimit(s, env), resetLimit(s, env))
	return cmd
}

func (c *limitsCommand) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	c.ReadsLocks = true
	c.AddFlags(f)
	f.BoolVar(&c.asJSON, "json", false, "print one JSON array instead of a table")
	f.StringVar(&c.TemporalAddress, "temporal", "",
		"host:port of Temporal, for the backlog of task queues; or env, to connect as the temporal CLI does (default: none)")
	f.StringVar(&c.TemporalProfile, "temporal-profile", "", "connect to Temporal with this profile of the temporal CLI")
}

func (c *limitsCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup) error {
	return c.connect(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		if cli.IsTerminal(s.Out) && !c.asJSON {
			return c.listInSteps(ctx, s, env, plugin)
		}
		all, err := limitsWithProgress(ctx, s, plugin, "scanning Redis")
		if err != nil {
			return err
		}
		return c.showAll(ctx, s, env, all)
	})
}

// listInSteps prints the limits without making the user wait for a slow scan of Redis. If the scan takes long, it first
// prints the limits that workers have reported, and later the additional limits that the scan finds.
func (c *limitsCommand) listInSteps(ctx context.Context, s cli.Streams, env cli.Lookup, plugin *worker.Plugin) error {
	ctx, watcher := cli.WatchScan(ctx)
	preview := limitadmin.NewPreview(plugin.Limits)
	first, err := preview.List(ctx)
	if err != nil {
		return err
	}
	if !preview.IsPartial() {
		return c.showAll(ctx, s, env, first)
	}
	if err := c.show(ctx, s, first); err != nil {
		return err
	}

	if err := watcher.Await(ctx, s, "scanning Redis for other limits", func() error { return preview.AwaitScan(ctx) }); err != nil {
		return err
	}
	all, err := preview.List(ctx)
	if err != nil {
		return err
	}
	if len(first) == 0 {
		return c.showAll(ctx, s, env, all)
	}
	added := addedByScan(first, all)
	if len(added) == 0 {
		return nil
	}
	_, _ = io.WriteString(s.Out, "\nThe scan also found:\n")
	return c.show(ctx, s, added)
}

// addedByScan returns the limits to print after the scan. first is the list that was printed before the scan, and all
// is the complete list. A limit is returned if first lacks it, or if the scan has found additional holders, whose
// permit numbers are above the limit's current size.
func addedByScan(first, all []limitadmin.Status) []limitadmin.Status {
	maxHolders := make(map[limits.ID]int)
	for _, l := range first {
		maxHolders[l.ID] = max(len(l.Holders), l.Effective.Concurrency)
	}
	return slices.DeleteFunc(all, func(l limitadmin.Status) bool {
		holders, isShown := maxHolders[l.ID]
		return isShown && len(l.Holders) <= holders
	})
}

// showAll prints all limits of the namespace.
func (c *limitsCommand) showAll(ctx context.Context, s cli.Streams, env cli.Lookup, all []limitadmin.Status) error {
	if len(all) == 0 {
		cli.WarnOfWrongPrefix(ctx, s, env, &c.Connection)
	}
	if len(all) == 0 && !c.asJSON {
		return cli.WriteText(s.Out, "no limits are in use in the namespace "+c.KeyNamespace(env))
	}
	return c.show(ctx, s, all)
}

// connect calls do with a plugin, for a command that needs the main Redis besides the lock masters, and may query
// Temporal.
func (c *limitsCommand) connect(ctx context.Context, s cli.Streams, env cli.Lookup, do cli.PluginUser) error {
	switch url := c.MainURL(env); {
	case url == "":
		return cli.ErrNoRedis
	case strings.Contains(url, "embedded://"):
		return cli.ErrEmbedded
	}

	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	if c.TemporalAddress != "" || c.TemporalProfile != "" {
		options, err := c.TemporalOptions(env)
		if err != nil {
			return err
		}
		if c.temporal, err = cli.NewTemporalClient(ctx, options); err != nil {
			return err
		}
	}
	return c.WithPluginForListing(ctx, s, env, do)
}

// show prints limits, and warns of workers that do not obey them.
func (c *limitsCommand) show(ctx context.Context, s cli.Streams, listed []worker.LimitStatus) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var source *view.TrackedSource
	if c.temporal != nil {
		source = &view.TrackedSource{TemporalSource: worker.NewStatusSource(c.temporal, nil)}
	}
	all, err := view.WithBacklogs(ctx, listed, source, c.TemporalNamespace)
	if err != nil {
		cli.Warn(s, "cannot read the backlog from Temporal, so the WAITING column may be too low: %s", cli.Quoted(err.Error()))
	}

	if c.asJSON {
		err = cli.PrintJSON(s.Out, limitLines(all, time.Now()))
	} else {
		_, err = io.WriteString(s.Out, limitTable(all, cli.TerminalWidth(s.Out), time.Now()))
	}
	for _, l := range all {
		if processes := ignoringProcesses(&l); len(processes) > 0 && (l.Concurrency != nil || l.Pause != nil) {
			cli.Warn(s, "permits of %s are held by %s. Programs that acquire permits themselves "+
				"ignore overrides and pauses; stop them.", cli.Quoted(l.Name), someOf(processes))
		}
		for _, warning := range l.Warnings() {
			cli.Warn(s, "%s: %s", cli.Quoted(l.Name), cli.Quoted(warning))
		}
	}
	return err
}

// limitsWithProgress calls Plugin.Limits. If its scan of Redis takes long and standard error is a terminal, it shows
// label and the scan's progress there.
func limitsWithProgress(ctx context.Context, s cli.Streams, plugin *worker.Plugin, label string) (all []limitadmin.Status, err error) {
	ctx, watcher := cli.WatchScan(ctx)
	err = watcher.Await(ctx, s, label, func() error {
		all, err = plugin.Limits(ctx)
		return err
	})
	return all, err
}
