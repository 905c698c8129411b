package limits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// changeCommand holds the arguments and flags of limits set, pause, resume and reset.
type changeCommand struct {
	limitsCommand
	name     string
	kind     string // "" unless --kind is given
	duration time.Duration
	to       worker.Limit

	// apply changes one limit, and returns a verb for the output, such as "paused", or "" if there was nothing to change.
	apply func(context.Context, *worker.Plugin, worker.LimitID) (string, error)
	// nothingToUndo is printed after the limit's name if there was nothing to change. Only resume and reset set it. If it
	// is set, the command applies to every kind of limit with that name, unless --kind selects one.
	nothingToUndo string
	// findsAccounts is set for resume, for which the name may also refer to a provider's account.
	findsAccounts bool
	// advise, if set, adds remarks on a limit after its change.
	advise func(cli.Streams, limitadmin.Status)
}

const budgetScope = "Only a task queue has a token budget. A limit of WithLimit, such as a tenant's, has only a concurrency."

func setLimit(s cli.Streams, env cli.Lookup) *cobra.Command {
	var c changeCommand
	cmd := &cobra.Command{
		Use:   "set NAME [CONCURRENCY]",
		Short: "Override the concurrency or the token budget of a limit",
		Long: cli.Reflow("Override a limit on all workers, within a second. Running activities finish, and nothing starts until "+
			"fewer than the new number run. A token debt stays, and is repaid at the new rate. The override survives deploys. "+
			"If Redis loses it, the code's value applies.\n\n"+budgetScope, cli.HelpWidth),
		Example: "  temporal-redis limits set anthropic 5 --for 30m\n  temporal-redis limits set anthropic --tokens-per-minute 200k",
		Args:    cobra.MatchAll(cobra.RangeArgs(1, 2), c.parseTarget, c.parseValues),
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), s, env) },
	}
	c.addFlags(cmd)
	cmd.Flags().Var((*durationFlag)(&c.duration), "for",
		"how long the override lasts, such as 30m or 1d; then any previous override applies again (default: until limits reset)")
	cmd.Flags().Var((*countFlag)(&c.to.TokensPerMinute), "tokens-per-minute", "the token budget of a task queue's limit, such as 400k or 1.5M")

	c.apply = func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
		return "overrode", plugin.SetLimit(ctx, id, c.to, c.change())
	}
	c.advise = func(s cli.Streams, l limitadmin.Status) {
		if lines := followUps(l); len(lines) > 0 {
			_ = cli.WriteText(s.Err, strings.Join(lines, " "))
		}
	}
	return cmd
}

const pauseReminder = "Schedule-to-start and schedule-to-close timeouts keep running: a waiting activity that has one fails when it expires."

func pauseLimit(s cli.Streams, env cli.Lookup) *cobra.Command {
	var c changeCommand
	cmd := &cobra.Command{
		Use:   "pause NAME",
		Short: "Let no activity start under a limit",
		Long: cli.Reflow("Let no activity start under a limit, on any worker, within a second. "+
			"Running activities finish. "+pauseReminder, cli.HelpWidth),
		Example: "  temporal-redis limits pause anthropic --for 10m",
		Args:    cobra.MatchAll(cobra.ExactArgs(1), c.parseTarget),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.run(cmd.Context(), s, env); err != nil {
				return err
			}
			return cli.WriteText(s.Err, pauseReminder)
		},
	}
	c.addFlags(cmd)
	cmd.Flags().Var((*durationFlag)(&c.duration), "for", "how long the pause lasts at least, such as 10m or 1d (default: until limits resume)")

	c.apply = func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
		return "paused", plugin.PauseLimit(ctx, id, c.change())
	}
	c.advise = func(s cli.Streams, l limitadmin.Status) {
		if hasLongerPause(l, c.duration) {
			cli.Warn(s, "the longer pause by %s stays. To shorten it, use limits resume first.", cli.Quoted(l.Pause.By))
		}
	}
	return cmd
}

func resumeLimit(s cli.Streams, env cli.Lookup) *cobra.Command {
	c := changeCommand{nothingToUndo: "has no operator's pause", findsAccounts: true}
	var options worker.ResumeOptions
	cmd := &cobra.Command{
		Use:   "resume NAME",
		Short: "End the pause of a limit, and keep its overrides",
		Long: cli.Reflow("End the pause of a limit, and keep its overrides. With --clear, also end a backoff after a 429 and "+
			"the debt of the token budget, on all workers.\n\n"+
			"With --clear, NAME may also be the name of a provider's account in the list of limits, or only its host or its model. "+
			"That ends the account's backoff after a rejection, and forgets the limits that the provider has reported.", cli.HelpWidth),
		Example: "  temporal-redis limits resume anthropic\n  temporal-redis limits resume api.anthropic.com --clear",
		Args:    cobra.MatchAll(cobra.ExactArgs(1), c.parseTarget),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if options.Clear {
				c.nothingToUndo = "has no pause, backoff or debt"
			}
			return c.run(cmd.Context(), s, env)
		},
	}
	c.addFlags(cmd)
	cmd.Flags().BoolVar(&options.Clear, "clear", false, "also end a backoff and the debt of the token budget")

	c.apply = func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
		changed, err := plugin.ResumeLimit(ctx, id, options)
		return verbIf(changed, "resumed"), err
	}
	c.advise = func(s cli.Streams, l limitadmin.Status) {
		if !options.Clear && l.Reason != limits.Open {
			cli.Warn(s, "a backoff or debt still lets nothing start. To end that too, add --clear.")
		}
	}
	return cmd
}

func resetLimit(s cli.Streams, env cli.Lookup) *cobra.Command {
	c := changeCommand{nothingToUndo: "has no override and no pause"}
	cmd := &cobra.Command{
		Use:   "reset NAME",
		Short: "Remove the overrides and the pause of a limit",
		Long: cli.Reflow("Remove the overrides and the pause of a limit, so that the code's values apply. "+
			"A backoff after a 429 and the debt of the token budget stay; limits resume --clear ends those.", cli.HelpWidth),
		Example: "  temporal-redis limits reset anthropic",
		Args:    cobra.MatchAll(cobra.ExactArgs(1), c.parseTarget),
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context(), s, env) },
	}
	c.addFlags(cmd)

	c.apply = func(ctx context.Context, plugin *worker.Plugin, id worker.LimitID) (string, error) {
		changed, err := plugin.ResetLimit(ctx, id)
		return verbIf(changed, "reset"), err
	}
	return cmd
}

func verbIf(changed bool, verb string) string {
	if changed {
		return verb
	}
	return ""
}

func (c *changeCommand) addFlags(cmd *cobra.Command) {
	c.limitsCommand.addFlags(cmd)
	cmd.Flags().StringVar(&c.kind, "kind", "", "queue or limit, if a task queue and a limit of WithLimit have the same name")
}

// parseTarget reads the name, and checks --kind and --for.
func (c *changeCommand) parseTarget(cmd *cobra.Command, args []string) error {
	c.name = args[0]
	kinds := []limits.Kind{"", worker.QueueLimit, worker.NamedLimit}
	if c.findsAccounts {
		kinds = append(kinds, worker.ProviderAccount)
	}
	if kind := limits.Kind(c.kind); !slices.Contains(kinds, kind) {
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
	var n countFlag
	if err := n.Set(args[1]); err != nil || n < 1 || n > limits.MaxConcurrency {
		return fmt.Errorf("the concurrency is %q; use a number from 1 to %d; %s", args[1], limits.MaxConcurrency, orPause)
	}
	c.to.Concurrency = int(n)
	return nil
}

// change returns who changes the limit, as user@host, and for how long.
func (c *changeCommand) change() worker.LimitChange {
	name := "uid " + strconv.Itoa(os.Getuid())
	if current, err := user.Current(); err == nil {
		name = current.Username
	}
	host, _ := os.Hostname()
	return worker.LimitChange{By: name + "@" + cmp.Or(host, "unknown"), For: c.duration}
}

// run changes the limit and shows it. The change needs only the main Redis, so it works while lock masters are down.
// Warnings of a likely mistake come first.
func (c *changeCommand) run(ctx context.Context, s cli.Streams, env cli.Lookup) error {
	return c.connect(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		before, err := c.readCandidates(ctx, plugin)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(before, isUsedLimit) {
			cli.WarnOfWrongPrefix(ctx, s, env, &c.Connection)
		}
		targets, err := c.targets(before)
		if err != nil {
			return err
		}
		changes, err := c.applyAll(ctx, plugin, targets)
		if err != nil {
			c.report(s, changes, c.KeyNamespace(env))
			return err
		}

		after, listErr := limitsWithProgress(limitadmin.WithOnly(ctx, targets...), s, plugin, "the change is stored; scanning Redis for holders")
		after = slices.DeleteFunc(after, func(l limitadmin.Status) bool { return !slices.Contains(targets, l.ID) })
		c.warnOfMistakes(s, targets, before, after, c.KeyNamespace(env))
		if len(changes) == 0 {
			changes = []string{cli.Quoted(c.name) + " " + c.nothingToUndo}
		}
		c.report(s, changes, c.KeyNamespace(env))
		if listErr != nil {
			cli.Warn(s, "the change is stored, but the limit cannot be shown: %s", cli.Quoted(listErr.Error()))
			return nil
		}
		for _, l := range after {
			if c.advise != nil {
				c.advise(s, l)
			}
		}
		return c.show(ctx, s, after)
	})
}

// readCandidates returns the limits and accounts that the name stands for. If no worker uses such a limit, it adds all
// other limits, so that the warning can suggest a similar name.
func (c *changeCommand) readCandidates(ctx context.Context, plugin *worker.Plugin) ([]limitadmin.Status, error) {
	listed, err := cli.ReadLimitReports(ctx, plugin, cli.IDsOf(c.name)...)
	if err == nil && !slices.ContainsFunc(listed, isUsedLimit) {
		listed, err = cli.ReadLimitReports(ctx, plugin)
	}
	listed = slices.DeleteFunc(listed, func(l limitadmin.Status) bool { return l.Kind == limits.Lock })
	if err != nil || !c.findsAccounts {
		return listed, err
	}
	redisClient, space, err := cli.RedisAndKeys(ctx, plugin)
	if err != nil {
		return nil, err
	}
	found, err := accounts.NewAdmin(redisClient, space).Find(ctx, c.name)
	if errors.Is(err, redisstate.ErrDenied) { // a Redis user who may not read accounts can still resume limits
		return listed, nil
	}
	for _, account := range found {
		listed = append(listed, limitadmin.Status{Kind: worker.ProviderAccount, Name: account.Name})
	}
	return listed, err
}

// targets returns the limits that the name stands for, among the candidates. A name that is not in use stands for both
// a queue limit and a limit of WithLimit, so that the change applies to whichever a worker starts to use.
func (c *changeCommand) targets(candidates []limitadmin.Status) ([]worker.LimitID, error) {
	var used, ofProviders []worker.LimitID
	for _, l := range candidates {
		if l.Kind == worker.ProviderAccount {
			ofProviders = append(ofProviders, l.ID)
		} else if l.Name == c.name && len(l.Workers) > 0 {
			used = append(used, l.ID)
		}
	}

	queue := worker.LimitID{Kind: worker.QueueLimit, Name: c.name}
	both := []worker.LimitID{queue, {Kind: worker.NamedLimit, Name: c.name}}
	switch {
	case limits.Kind(c.kind) == worker.ProviderAccount && len(ofProviders) > 0:
		return ofProviders, nil
	case c.kind != "":
		return []worker.LimitID{{Kind: limits.Kind(c.kind), Name: c.name}}, nil
	case c.nothingToUndo != "":
		return append(both, ofProviders...), nil
	case len(used) == 1:
		return used, nil
	case c.to.TokensPerMinute > 0:
		return []worker.LimitID{queue}, nil
	case len(used) == 0:
		return both, nil
	}
	return nil, fmt.Errorf("%s is both a task queue and a limit of WithLimit; add --kind queue or --kind limit", cli.Quoted(c.name))
}

// applyAll changes each target, and returns a phrase for each change that it has made, even if a later one fails.
func (c *changeCommand) applyAll(ctx context.Context, plugin *worker.Plugin, targets []worker.LimitID) (changes []string, _ error) {
	for _, id := range targets {
		verb, err := c.apply(ctx, plugin, id)
		if err != nil {
			return changes, err
		}
		if verb != "" {
			changes = append(changes, verb+" "+describeLimit(id))
		}
	}
	return changes, nil
}

func (c *changeCommand) report(s cli.Streams, changes []string, namespace string) {
	out := s.Out
	if c.asJSON {
		out = s.Err // standard output must contain only the JSON array
	}
	for _, change := range changes {
		_ = cli.WriteText(out, change+" in the namespace "+cli.Quoted(namespace)) // the change is stored all the same
	}
}

// warnOfMistakes warns if a change is probably not what the operator meant. before has the candidates as they were
// before the change, and after has the changed limits.
func (c *changeCommand) warnOfMistakes(s cli.Streams, targets []worker.LimitID, before, after []limitadmin.Status, namespace string) {
	isInUse := func(l limitadmin.Status) bool {
		return slices.Contains(targets, l.ID) && (len(l.Workers)+len(l.Holders) > 0 || l.Kind == worker.ProviderAccount)
	}
	if !slices.ContainsFunc(before, isInUse) && !slices.ContainsFunc(after, isInUse) {
		cli.Warn(s, "%s", unknownLimit(c.name, targets, before, namespace))
		if c.to.TokensPerMinute > 0 {
			_ = cli.WriteText(s.Err, budgetScope+" To undo this change, use limits reset with --kind queue.")
		}
	}
	for _, l := range before {
		if slices.Contains(targets, l.ID) {
			warnOfDeepCuts(s, l.Effective, c.to)
		}
	}
}

func isUsedLimit(l limitadmin.Status) bool { return l.Kind != limits.Lock && len(l.Workers) > 0 }

func describeLimit(id worker.LimitID) string {
	switch id.Kind {
	case worker.QueueLimit:
		return "the limit of task queue " + cli.Quoted(id.Name)
	case worker.ProviderAccount:
		return "the account " + cli.Quoted(id.Name)
	default:
		return "limit " + cli.Quoted(id.Name)
	}
}
