package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// watchCommand holds the arguments of watch.
type watchCommand struct {
	cli.Connection
	ids    []string
	after  int64
	all    bool
	asJSON bool
	only   []notifier.Status   // the statuses to show; empty for all
	source *view.TrackedSource // nil without --temporal
	limits view.LimitReader
}

// watch returns the watch subcommand. Package screen draws its tables; to add a column, start at
// internal/screen/columns.go.
func watch(s cli.Streams, env cli.Lookup) *cobra.Command {
	var w watchCommand
	cmd := &cobra.Command{
		Use:   "watch ID... | --all",
		Short: "Show workflows and their tasks while they change",
		Long: "Show the tasks of workflows, or with --all one row for each workflow, problems first.\n" +
			"In a pipe it prints one line for each change.\n\n" +
			"With ids it waits for workflows that have not started, and exits when the last one has ended.\n" +
			"The exit code is that of the first one that did not succeed: 0 SUCCESS, 3 FAILED,\n" +
			"4 TIMED_OUT, 5 CANCELED; 1 if the status is unknown.",
		Args: func(_ *cobra.Command, ids []string) error { return w.checkArgs(ids) },
		RunE: func(cmd *cobra.Command, ids []string) error {
			w.ids = ids
			return w.run(cmd.Context(), s, env)
		},
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if !cmd.Flags().Changed("timeout") {
				w.Timeout = time.Second // the user is waiting at a prompt
			}
			return w.completions(cmd.Context(), env), cobra.ShellCompDirectiveNoFileComp
		},
	}
	f := cmd.Flags()
	w.AddFlags(f)
	w.AddEventFlags(f)
	f.BoolVar(&w.all, "all", false, "all workflows, until interrupted")
	f.BoolVar(&w.asJSON, "json", false, "one JSON object per event instead of a table or lines")
	f.Int64Var(&w.after, "after", 0, "start after the event with this id (--json shows them); 0 starts with the current state, and replays no events")
	f.Func("status", "only workflows and tasks with this status, or one of several: RUNNING,WAITING", w.addStatuses)
	return cmd
}

func (w *watchCommand) checkArgs(ids []string) error {
	switch {
	case w.all && (len(ids) > 0 || w.after != 0):
		return errors.New("--all takes neither a workflow id nor --after")
	case !w.all && len(ids) == 0:
		return errors.New("watch takes the ids of workflows, or --all")
	case w.after < 0:
		return fmt.Errorf("--after is %d; use the id of an event, 0 or more", w.after)
	case w.after > 0 && len(ids) > 1:
		return fmt.Errorf("--after is about one workflow; got %d ids", len(ids))
	}
	return nil
}

// addStatuses parses the value of --status.
func (w *watchCommand) addStatuses(list string) error {
	for name := range strings.SplitSeq(strings.ToUpper(list), ",") {
		status := notifier.Status(strings.TrimSpace(name))
		if !status.Valid() && !slices.Contains([]notifier.Status{view.Failing, view.Terminated, view.Unknown}, status) {
			return errors.New("use PENDING, RUNNING, WAITING, PAUSED, FAILING, UNKNOWN, SUCCESS, FAILED, TIMED_OUT, CANCELED or TERMINATED")
		}
		w.only = append(w.only, status)
	}
	return nil
}

func (w *watchCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup) (err error) {
	w.source, err = w.StatusSource(ctx, env)
	if err != nil {
		return err
	}
	plugin, err := w.NewPlugin(env, slog.New(slog.DiscardHandler)) // no log: the display itself reports outages
	if err != nil {
		return err
	}
	defer func() { _ = plugin.Close(context.WithoutCancel(ctx)) }()
	hub, err := w.subscriber(ctx, plugin)
	if err != nil {
		return err
	}
	defer func() { _ = hub.Close() }()

	// Limits only explain why tasks wait, so watch continues without them if the lock masters' URLs are wrong.
	if list, closeLimits, err := w.LimitsOf(ctx, plugin, env, slog.New(slog.DiscardHandler)); err == nil {
		defer closeLimits()
		w.limits.List, w.limits.Temporal, w.limits.Namespace = limitadmin.NewPreview(list).List, w.source, w.TemporalNamespace
	}

	cli.WarnOfWrongPrefix(ctx, s, env, &w.Connection)
	show := w.display(s)
	// Print the notice only to a terminal, because scripts do not expect it. A table already has the notice as its
	// footer.
	if w.source == nil && !show.IsTable() && cli.IsTerminal(s.Err) {
		_, _ = fmt.Fprintln(s.Err, withoutTemporal)
	}
	if w.all {
		err = w.followAll(ctx, hub, show)
	} else {
		err = w.follow(ctx, hub, show)
	}
	if err := show.Finish(); err != nil {
		return err
	}
	if errors.Is(err, notifier.ErrUnavailable) {
		return w.explainOutage(ctx, plugin, err)
	}
	return err
}

// subscriber returns a subscriber that waits for Redis as long as --timeout says, unlike the plugin's subscriber.
func (w *watchCommand) subscriber(ctx context.Context, plugin *worker.Plugin) (*notifier.Hub, error) {
	client, options, err := plugin.Redis(ctx)
	if err != nil {
		return nil, err
	}
	return notifier.NewSubscriber(client, notifier.SubscriberOptions{
		Namespace:      options.Namespace,
		ChannelPrefix:  w.ChannelPrefix,
		Sharded:        w.Sharded,
		ConnectTimeout: w.Timeout,
		Logger:         slog.New(slog.DiscardHandler),
		Registerer:     prometheus.NewRegistry(),
	})
}

// explainOutage returns an error that explains why Redis does not respond, at which address, and what the user can do.
func (w *watchCommand) explainOutage(ctx context.Context, plugin *worker.Plugin, err error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if why := plugin.Check(ctx); why != nil {
		err = fmt.Errorf("%s; check REDIS_URL, or run temporal-redis doctor", rediserr.Text(why))
	}
	if w.source == nil {
		err = fmt.Errorf("%w; with --temporal HOST:PORT, watch queries the Temporal server while Redis is unavailable", err)
	}
	return err
}

// plainID matches ids that need no quoting in a shell.
var plainID = regexp.MustCompile(`^[\w.,:/@%+=-]+$`)

// completions returns ids of running workflows, to complete the command line, or none if Redis does not respond
// in time.
func (w *watchCommand) completions(ctx context.Context, env cli.Lookup) (ids []string) {
	const firstPage, pageSize = 0, 100
	_ = w.WithPlugin(ctx, cli.Streams{Out: io.Discard, Err: io.Discard}, env, func(ctx context.Context, plugin *worker.Plugin) error {
		hub, err := plugin.Subscriber(ctx)
		if err != nil {
			return err
		}
		ids, _, err = hub.Active(ctx, firstPage, pageSize)
		return err
	})
	return slices.DeleteFunc(ids, func(id string) bool { return !plainID.MatchString(id) })
}

func (w *watchCommand) display(s cli.Streams) display {
	options := screen.Options{Many: w.all || len(w.ids) > 1, All: w.all, Only: w.only, Limits: w.limits.Latest}
	if w.asJSON {
		return newJSONLines(s, options)
	}
	if w.source == nil {
		options.Footer = withoutTemporal
	}
	return screen.New(s.Out, options)
}

// withoutTemporal tells the user what watch and serve lack without --temporal. It fits into 80 columns.
const withoutTemporal = "Without --temporal, terminated, panicking and orphaned workflows look healthy."
