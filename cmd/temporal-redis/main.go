// Command temporal-redis is for operators of the worker plugin. It shows what the plugin keeps
// in Redis. It reads the same REDIS_* variables as the plugin; flags override them.
//
//	temporal-redis watch ID... [--json] [--after N]   workflows and their tasks, live
//	temporal-redis watch --all [--status RUNNING]     all workflows, trouble first
//	temporal-redis serve                              workflows in a browser
//	temporal-redis config ID                          a stored config, as JSON
//	temporal-redis config --workflow ID               the configs of a workflow
//	temporal-redis locks [--json]                     held locks: holder, age, TTL, fence, waiters
//	temporal-redis doctor [--json]                    whether Redis and Temporal are as the workers need them
//	temporal-redis migrate DIRECTORY                  copy the configs of a Badger store into Redis
//	temporal-redis version
//	temporal-redis completion bash|zsh|fish|powershell
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/internal/environ"
)

func main() {
	logging.Disable() // the log of the Redis client: each command reports its errors itself
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], streams{os.Stdout, os.Stderr}, os.LookupEnv)
	stop()
	os.Exit(code)
}

type streams struct{ out, err io.Writer }

type lookup = func(string) (string, bool)

// Exit codes. 0 means success. The last three say how the workflow of watch ended.
const (
	exitFailed   = 1
	exitUsage    = 2
	exitFAILED   = 3
	exitTimedOut = 4
	exitCanceled = 5
)

func run(ctx context.Context, args []string, s streams, env lookup) int {
	env = environ.Clean(env)
	began := false // the command line is right, and the command runs
	root := &cobra.Command{
		Use: "temporal-redis", Long: "temporal-redis shows what the worker plugin keeps in Redis. REDIS_URL or --redis selects the Redis.",
		Version: programVersion(), SilenceErrors: true, SilenceUsage: true,
		PersistentPreRun: func(*cobra.Command, []string) { began = true },
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	root.AddCommand(watch(s, env), serve(s, env), config(s, env), locks(s, env), doctor(s, env), migrate(s), version(s))
	completeHelp(root)
	root.SetOut(s.out)
	root.SetErr(s.err)
	if len(args) == 0 {
		root.SetOut(s.err)
		_ = root.Help()
		return exitUsage
	}
	root.SetArgs(normalized(root, args))
	command, err := root.ExecuteContextC(ctx)
	other, hasCode := errors.AsType[interface {
		error
		ExitCode() int
	}](err)
	switch {
	case err == nil:
		return 0
	case hasCode:
		return other.ExitCode()
	case !began:
		text, _, _ := strings.Cut(err.Error(), " in -") // the word follows, which may hold a password
		_, _ = fmt.Fprintf(s.err, "%s: %s (see %[1]s --help)\n", command.CommandPath(), strings.Join(strings.Fields(text), " "))
		return exitUsage
	}
	_, _ = fmt.Fprintf(s.err, "%s: %v\n", command.CommandPath(), err)
	return exitFailed
}

// normalized returns the arguments as cobra needs them.
func normalized(root *cobra.Command, given []string) (args []string) {
	args = slices.Clone(given)
	if len(args) > 1 && args[0] == "help" { // this way it refuses an unknown command
		args = append(args[1:], "--help")
	}
	for i, arg := range args {
		if arg == "--" { // no flags follow
			break
		}
		if flag, ok := strings.CutPrefix(arg, "-"); ok && hasFlag(root, flag) { // earlier versions also accepted one dash
			args[i] = "-" + arg
		}
	}
	return args
}

// hasFlag reports whether a command has the flag of a word such as timeout=1s. Other words may be values that
// begin with a dash.
func hasFlag(root *cobra.Command, word string) bool {
	name, _, _ := strings.Cut(word, "=")
	return slices.ContainsFunc(append(root.Commands(), root), func(c *cobra.Command) bool {
		c.InitDefaultHelpFlag()
		c.InitDefaultVersionFlag()
		return c.Flags().Lookup(name) != nil
	})
}
