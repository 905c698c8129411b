package locks

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/bridge/locklist"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// releaseCommand holds the flags of locks release.
type releaseCommand struct {
	locksCommand
	permit    int // 0 for a lock
	confirmed bool
}

const releaseWarning = "The next holder starts immediately, with a higher fencing token. This holder's context is canceled " +
	"at its next renewal, within 10s by default. Until then both run."

// warningFor returns what the release of a lock or permit does to its holder.
func warningFor(held locking.Held) string {
	switch {
	case held.RunID == "":
		return releaseWarning
	case held.Place > 0:
		return "The next holder starts immediately. This workflow continues without its permit, so the limit is exceeded until its RunLimited returns."
	}
	return "The next holder starts immediately, with a higher fencing token. This workflow's RunLocked fails with LeaseLost, and so do the " +
		"activities inside. One that runs now is canceled within 10s by default. Until then both run."
}

func releaseLock(s cli.Streams, env cli.Lookup) *cobra.Command {
	var c releaseCommand
	cmd := &cobra.Command{
		Use:     "release NAME",
		Short:   "Take a lock away from a holder that is stuck",
		Long:    cli.Reflow("Show the holder of a lock, ask for confirmation, and release the lock. "+releaseWarning, cli.HelpWidth),
		Example: "  temporal-redis locks release customer/acme\n  temporal-redis locks release tenant/acme --permit 3 --yes",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.run(cmd.Context(), s, cmd.InOrStdin(), env, args[0])
		},
	}
	c.addFlags(cmd)
	cmd.Flags().BoolVar(&c.confirmed, "yes", false, "do not ask")
	cmd.Flags().IntVar(&c.permit, "permit", 0, "release this permit of a limit of WithLimit or RunLimited instead of a lock")
	return cmd
}

// run finds the lock, asks for confirmation, and releases it. It connects twice, so that the time that the operator
// takes to answer does not count against --timeout.
func (c *releaseCommand) run(ctx context.Context, s cli.Streams, in io.Reader, env cli.Lookup, name string) error {
	c.only = cli.IDsOf(name)
	list, err := c.read(ctx, s, env, findByName(locklist.Name{Resource: name, Permit: c.permit}))
	if err != nil {
		return err
	}
	dialog := s.Out
	if c.asJSON || !c.confirmed {
		dialog = s.Err // keeps the JSON output valid, and shows the question even if the output is piped
	}
	held, err := c.find(list.held, name, dialog, c.KeyNamespace(env))
	if err != nil {
		return err
	}
	_, _ = io.WriteString(dialog, holderTable([]locking.Held{held}, cli.TerminalWidth(dialog)))
	_ = cli.WriteText(dialog, warningFor(held))
	if !c.confirmed {
		if err := confirm(ctx, in, dialog, "Release it?"); err != nil {
			return err
		}
	}

	err = c.WithPlugin(ctx, s, env, func(ctx context.Context, plugin *worker.Plugin) error {
		manager, err := plugin.Locks(ctx)
		if err != nil {
			return err
		}
		return manager.ForceRelease(ctx, held)
	})
	switch {
	case errors.Is(err, locking.ErrNotHeld):
		return errors.New("that holder's lease has ended meanwhile; nothing was released")
	case err != nil:
		return err
	case c.asJSON:
		return cli.PrintJSON(s.Out, lockLines([]locking.Held{held}))
	}
	return cli.WriteText(s.Out, "released "+cli.Quoted(name))
}

// find returns the lease to release. If the name belongs to a limit, it shows the permits to choose from.
func (c *releaseCommand) find(all []locking.Held, name string, dialog io.Writer, namespace string) (locking.Held, error) {
	named := slices.DeleteFunc(slices.Clone(all), func(h locking.Held) bool { return h.Resource != name || h.TaskQueue })
	if i := slices.IndexFunc(named, func(h locking.Held) bool { return h.Place == c.permit }); i >= 0 {
		return named[i], nil
	}
	isQueue := slices.ContainsFunc(all, func(h locking.Held) bool { return h.Resource == name && h.TaskQueue })
	if len(named) == 0 && isQueue {
		return locking.Held{}, fmt.Errorf("%s is a task queue, whose workers would take a released permit again; "+
			"to free one, stop the activity or its worker, or allow more: %s",
			cli.Quoted(name), view.Command("limits set", []string{name, "N"}, c.NamespaceFlags()...))
	}
	if len(named) == 0 {
		return locking.Held{}, fmt.Errorf("nobody holds a lock %s in the namespace %s; temporal-redis locks lists the locks", cli.Quoted(name), namespace)
	}
	_, _ = io.WriteString(dialog, holderTable(named, cli.TerminalWidth(dialog)))
	if named[len(named)-1].Place == 0 {
		return locking.Held{}, fmt.Errorf("%s is a lock; leave out --permit", cli.Quoted(name))
	}
	return locking.Held{}, fmt.Errorf("%s is a limit; add --permit N", cli.Quoted(name))
}

// releaseCommandFor returns the command line that releases the named lock or, if permit is above 0, that permit of a
// limit. It includes the flags that select the namespace, but not --redis, whose URL may contain a password.
func (c *locksCommand) releaseCommandFor(name string, permit int) string {
	var flags []string
	if permit > 0 {
		flags = append(flags, "--permit", strconv.Itoa(permit))
	}
	return view.Command("locks release", []string{name}, append(flags, c.NamespaceFlags()...)...)
}

// holderTable returns a row for each lease.
func holderTable(held []locking.Held, width int) string {
	rows := [][]string{lockHeadings("PERMIT")}
	for _, h := range held {
		permit := cli.None
		if h.Place > 0 {
			permit = strconv.Itoa(h.Place)
		}
		rows = append(rows, lockRow(h, permit))
	}
	return cli.Fitted(rows, width)
}

var errNotConfirmed = errors.New("not confirmed; nothing was released")

// confirm asks a question, and returns nil if the answer is yes.
func confirm(ctx context.Context, in io.Reader, out io.Writer, question string) error {
	if file, isFile := in.(*os.File); isFile && !term.IsTerminal(int(file.Fd())) {
		return errors.New("there is no terminal to ask in; add --yes")
	}
	_, _ = fmt.Fprintf(out, "%s [y/N] ", question)
	answers := make(chan string, 1)
	// The read cannot be canceled. After Ctrl-C this goroutine stays blocked, which is harmless because the process
	// exits.
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
	case <-ctx.Done():
		_, _ = fmt.Fprintln(out)
	}
	return errNotConfirmed
}
