// Command temporal-redis is for operators of the worker plugin. It shows what the plugin keeps
// in Redis. It reads the same REDIS_* variables as the plugin; flags override them.
//
//	temporal-redis watch ID... [--json] [--after N]   workflows and their tasks, live
//	temporal-redis watch --all [--status RUNNING]     all workflows, trouble first
//	temporal-redis serve                              workflows in a browser
//	temporal-redis config ID                          a stored config, as JSON
//	temporal-redis config --workflow ID               the configs of a workflow
//	temporal-redis locks [--json]                     held locks: holder, age, TTL, fence, waiters
//	temporal-redis locks release NAME [--yes]         take a lock from a holder that is stuck
//	temporal-redis limits [--json]                    limits: in use, overrides, waiters, tokens
//	temporal-redis limits set|pause|reset NAME        change a limit on all workers
//	temporal-redis erase PREFIX [--dry-run]           delete a tenant's data
//	temporal-redis doctor [--json]                    whether Redis and Temporal are as the workers need them
//	temporal-redis migrate DIRECTORY                  copy the configs of a Badger store into Redis
//	temporal-redis version
//	temporal-redis completion bash|zsh|fish|powershell
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/doctor"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/locks"
	"github.com/compozy/temporal-redis/internal/environ"
)

func main() {
	logging.Disable() // silences go-redis, because each command reports its errors itself
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], cli.Streams{Out: os.Stdout, Err: os.Stderr}, os.LookupEnv)
	stop()
	os.Exit(code)
}

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2

	// watch exits with one of these codes if a watched workflow did not succeed.
	exitWorkflowFailed   = 3
	exitWorkflowTimedOut = 4
	exitWorkflowCanceled = 5
)

// exitError is an error that only sets the exit code, because the user has already seen the failure. It comes from a
// watched workflow that did not succeed, or from the migrator's process.
type exitError interface {
	error
	ExitCode() int
}

// run runs the program and returns its exit code.
func run(ctx context.Context, args []string, s cli.Streams, env cli.Lookup) int {
	root := rootCommand(s, environ.Clean(env))
	if len(args) == 0 {
		root.SetOut(s.Err)
		_ = root.Help()
		return exitUsage
	}

	usageIsRight := false
	root.PersistentPreRun = func(*cobra.Command, []string) { usageIsRight = true } // cobra has checked the arguments by then
	root.SetArgs(withHelpFlag(args))
	command, err := root.ExecuteContextC(ctx)
	exit, hasCode := errors.AsType[exitError](err)
	switch {
	case err == nil:
		return exitOK
	case hasCode:
		return exit.ExitCode()
	case !usageIsRight:
		_, _ = fmt.Fprintf(s.Err, "%s: %s (see %[1]s --help)\n", command.CommandPath(), usageText(err))
		return exitUsage
	}
	_, _ = fmt.Fprintf(s.Err, "%s: %v\n", command.CommandPath(), err)
	return exitFailed
}

// rootCommand returns the program with all commands. Each command is defined in the file or the package that is named
// after it. The tests that run a whole command are in this package.
func rootCommand(s cli.Streams, env cli.Lookup) *cobra.Command {
	root := &cobra.Command{
		Use:           "temporal-redis",
		Long:          "temporal-redis shows what the worker plugin keeps in Redis. REDIS_URL or --redis selects the Redis.",
		Version:       programVersion(),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	root.AddCommand(watch(s, env), serve(s, env), config(s, env), erase(s, env),
		locks.Command(s, env), limits.Command(s, env), doctor.Command(s, env), migrate(s), version(s))
	cli.SetDefaultNamespace(root, env)
	completeHelp(root)
	root.SetOut(s.Out)
	root.SetErr(s.Err)
	return root
}

// usageText returns an error about the command line on one line. cobra ends the error about an unknown flag of one letter
// with " in " and the whole argument, which may hold a password, so that is cut off.
func usageText(err error) string {
	text, _, _ := strings.Cut(err.Error(), " in -")
	return strings.Join(strings.Fields(text), " ")
}

// withHelpFlag rewrites "help X" as "X --help", for which cobra rejects an unknown X.
func withHelpFlag(args []string) []string {
	if len(args) > 1 && args[0] == "help" {
		return slices.Concat(args[1:], []string{"--help"})
	}
	return args
}
