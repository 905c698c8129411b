package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/worker"
)

// changeCommand holds the arguments and flags of limits set, pause and reset.
type changeCommand struct {
	limitsCommand
	name     string
	kind     string // "" unless --kind is given
	duration time.Duration
	to       worker.Limit
	isReset  bool
}

// applyFunc changes one limit, and returns a line that reports it, or "" if there was nothing to change.
type applyFunc func(context.Context, *worker.Plugin, worker.LimitID) (string, error)

func setLimit(s streams, env lookup) *cobra.Command {
	var c changeCommand
	cmd := &cobra.Command{
		Use:   "set NAME [CONCURRENCY]",
		Short: "Override the concurrency or the token budget of a limit",
		Long: reflow("Override a limit on all workers, within a second. Running activities finish, and nothing starts until "+
			"fewer than the new number run. The override survives deploys. If Redis loses it, the code's value applies.", helpWidth),
		Example: "  temporal-redis limits set anthropic 5 --for 30m\n  temporal-redis limits set anthropic --tokens-per-minute 200000",
		Args:    cobra.MatchAll(cobra.RangeArgs(1, 2), c.parseTarget, c.parseValues),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.run(cmd.Context(), s, env, func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
				return "overrode " + describeLimit(id), plugin.SetLimit(ctx, id, c.to, c.change())
			})
		},
	}
	c.addFlags(cmd)
	cmd.Flags().DurationVar(&c.duration, "for", 0, "how long the override lasts, such as 30m (default: until limits reset)")
	cmd.Flags().IntVar(&c.to.TokensPerMinute, "tokens-per-minute", 0, "the token budget of a task queue's limit")
	return cmd
}

const pauseReminder = "Schedule-to-start and schedule-to-close timeouts keep running: a waiting activity that has one fails when it expires."

func pauseLimit(s streams, env lookup) *cobra.Command {
	var c changeCommand
	cmd := &cobra.Command{
		Use:     "pause NAME",
		Short:   "Let no activity start under a limit",
		Long:    reflow("Let no activity start under a limit, on any worker, within a second. Running activities finish. "+pauseReminder, helpWidth),
		Example: "  temporal-redis limits pause anthropic --for 10m",
		Args:    cobra.MatchAll(cobra.ExactArgs(1), c.parseTarget),
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := c.run(cmd.Context(), s, env, func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
				return "paused " + describeLimit(id), plugin.PauseLimit(ctx, id, c.change())
			})
			if err != nil {
				return err
			}
			return writeText(s.err, pauseReminder)
		},
	}
	c.addFlags(cmd)
	cmd.Flags().DurationVar(&c.duration, "for", 0, "how long the pause lasts, such as 10m (default: until limits reset)")
	return cmd
}

func resetLimit(s streams, env lookup) *cobra.Command {
	c := changeCommand{isReset: true}
	cmd := &cobra.Command{
		Use:   "reset NAME",
		Short: "Remove the overrides and the pause of a limit",
		Long: reflow("Remove the overrides and the pause of a limit, so that the code's values apply. "+
			"A backoff after a 429 and the debt of the token budget stay.", helpWidth),
		Example: "  temporal-redis limits reset anthropic",
		Args:    cobra.MatchAll(cobra.ExactArgs(1), c.parseTarget),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.run(cmd.Context(), s, env, func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
				had, err := plugin.ResetLimit(ctx, id)
				if !had {
					return "", err
				}
				return "reset " + describeLimit(id), nil
			})
		},
	}
	c.addFlags(cmd)
	return cmd
}

func (c *changeCommand) addFlags(cmd *cobra.Command) {
	c.limitsCommand.addFlags(cmd)
	cmd.Flags().StringVar(&c.kind, "kind", "", "queue or limit, if a task queue and a limit of WithLimit have the same name")
}

// parseTarget reads the name, and checks --kind and --for.
func (c *changeCommand) parseTarget(cmd *cobra.Command, args []string) error {
	c.name = args[0]
	if kind := limits.Kind(c.kind); kind != "" && kind != worker.QueueLimit && kind != worker.NamedLimit {
		return fmt.Errorf("--kind is %q; use queue or limit", c.kind)
	}
	if cmd.Flags().Changed("for") && c.duration < time.Second {
		return fmt.Errorf("--for is %s; use at least 1s, or leave it out for a change that lasts until a reset", c.duration)
	}
	return keys.Check("the limit's name", c.name)
}

// parseValues reads the concurrency, and checks --tokens-per-minute.
func (c *changeCommand) parseValues(cmd *cobra.Command, args []string) error {
	const orPause = "to let nothing start, use limits pause"
	hasTokens := cmd.Flags().Changed("tokens-per-minute")
	switch {
	case hasTokens && c.to.TokensPerMinute < 1:
		return fmt.Errorf("--tokens-per-minute is %d; use at least 1; %s", c.to.TokensPerMinute, orPause)
	case hasTokens && len(args) == 1:
		return nil
	case len(args) == 1:
		return errors.New("give the new concurrency after the name, or --tokens-per-minute")
	}
	n, err := strconv.Atoi(args[1])
	if err != nil || n < 1 || n > limits.MaxConcurrency {
		return fmt.Errorf("the concurrency is %q; use a number from 1 to %d; %s", args[1], limits.MaxConcurrency, orPause)
	}
	c.to.Concurrency = n
	return nil
}

// change names the operator as user@host.
func (c *changeCommand) change() worker.LimitChange {
	name := "uid " + strconv.Itoa(os.Getuid())
	if current, err := user.Current(); err == nil {
		name = current.Username
	}
	host, _ := os.Hostname()
	return worker.LimitChange{By: name + "@" + cmp.Or(host, "unknown"), For: c.duration}
}

// run changes the limit and shows it. The change needs only the main Redis, so it works while lock masters are down.
func (c *changeCommand) run(ctx context.Context, s streams, env lookup, apply applyFunc) error {
	return c.connect(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		known, err := readLimitReports(ctx, plugin)
		if err != nil {
			return err
		}
		known = slices.DeleteFunc(known, func(l limits.Status) bool { return l.Kind == limits.Lock || len(l.Workers) == 0 })
		targets, err := c.targets(known)
		if err != nil {
			return err
		}
		if err := c.applyAll(ctx, s, plugin, targets, apply); err != nil {
			return err
		}

		isTarget := func(l limits.Status) bool { return slices.Contains(targets, l.ID) }
		after, listErr := plugin.Limits(ctx)
		after = slices.DeleteFunc(after, func(l limits.Status) bool { return !isTarget(l) })
		isHeld := slices.ContainsFunc(after, func(l limits.Status) bool { return len(l.Holders) > 0 })
		if !slices.ContainsFunc(known, isTarget) && !isHeld {
			c.warnOfUnknownName(s, known, c.keyNamespace(env))
		}
		if listErr != nil {
			warn(s, "the change is stored, but the limit cannot be shown: %s", quoted(listErr.Error()))
			return nil
		}
		return c.show(ctx, s, after)
	})
}

// targets returns the limits that the name stands for, given those that workers use. A name that is not in use stands
// for both kinds, so that the change applies to whichever a worker starts to use.
func (c *changeCommand) targets(known []limits.Status) ([]worker.LimitID, error) {
	if c.kind != "" {
		return []worker.LimitID{{Kind: limits.Kind(c.kind), Name: c.name}}, nil
	}
	var used []worker.LimitID
	for _, l := range known {
		if l.Name == c.name {
			used = append(used, l.ID)
		}
	}

	queue := worker.LimitID{Kind: worker.QueueLimit, Name: c.name}
	both := []worker.LimitID{queue, {Kind: worker.NamedLimit, Name: c.name}}
	switch {
	case c.isReset:
		return both, nil
	case len(used) == 1:
		return used, nil
	case c.to.TokensPerMinute > 0:
		return []worker.LimitID{queue}, nil
	case len(used) == 0:
		return both, nil
	}
	return nil, fmt.Errorf("%s is both a task queue and a limit of WithLimit; add --kind queue or --kind limit", quoted(c.name))
}

func (c *changeCommand) applyAll(ctx context.Context, s streams, plugin *worker.Plugin, targets []worker.LimitID, apply applyFunc) error {
	out := s.out
	if c.asJSON {
		out = s.err // the output stays one array
	}
	changed := false
	for _, id := range targets {
		report, err := apply(ctx, plugin, id)
		if err != nil {
			return err
		}
		if report != "" {
			changed = true
			_ = writeText(out, report) // the change is stored all the same
		}
	}
	if !changed {
		return writeText(out, quoted(c.name)+" has no override and no pause")
	}
	return nil
}

func (c *changeCommand) warnOfUnknownName(s streams, known []limits.Status, namespace string) {
	var names []string
	for _, l := range known {
		names = append(names, fmt.Sprintf("%s (%s)", quoted(l.Name), l.Kind))
	}
	text := fmt.Sprintf("no worker uses %s now.", quoted(c.name))
	if len(names) == 0 {
		text += fmt.Sprintf(" No limits are in use in the namespace %s; check --temporal-namespace and --namespace.", namespace)
	} else {
		text += fmt.Sprintf(" In use: %s.", someOf(names))
	}
	if !c.isReset {
		text += " The change applies when a worker starts to use the name; limits reset removes it."
	}
	warn(s, "%s", text)
}

func describeLimit(id worker.LimitID) string {
	if id.Kind == worker.QueueLimit {
		return "the limit of task queue " + quoted(id.Name)
	}
	return "limit " + quoted(id.Name)
}
