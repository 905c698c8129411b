//go:build unix

// Command bench compares this module with the alternatives that its users have, and prints a table. See
// docs/benchmarks.md.
//
//	bench -list           the rows, with what both sides do
//	bench -run 'config|lock'    the rows whose key matches
//	bench -quick          shows that the rows work; the numbers mean nothing
//
// It fails only if it cannot measure a row, not if a row misses its target.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"

	"github.com/redis/go-redis/v9/logging"

	"github.com/compozy/temporal-redis/bench/internal/harness"
)

// rows returns all rows in the order of the table.
func rows() []harness.Row {
	return slices.Concat(payloadRows(), latencyRows(), activityRows(), crowdRows(), backlogRows(), holdRows(), transportRows(), apiRows(),
		fleetAccountRows(), tokenRows(), configRows(), cacheRows(), lockRows(), fsyncRows(), waitingRows(), workloadRows(),
		workflowRows(), fanOutRows(), eventRows(), eventMemoryRows(), sweepRows(), migrateRows())
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process immediately
	logging.Disable()
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		_, _ = fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1) //nolint:forbidigo // main ends the process
	}
}

// run runs the command with these arguments. Unlike main, it does not exit.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	o := harness.Options{Out: stdout, Log: stderr}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	pattern := flags.String("run", "", "run the rows whose key matches this regular expression")
	list := flags.Bool("list", false, "list the rows and exit")
	flags.IntVar(&o.Rounds, "rounds", 7, "rounds of each row")
	flags.BoolVar(&o.Quick, "quick", false, "run few operations, to check that the rows work")
	flags.StringVar(&o.Results, "out", "results.json", "put the results into this file, unless -quick")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q; -run selects rows", flags.Arg(0))
	}
	if o.Quick {
		o.Results = ""
	}
	selected, err := regexp.Compile(*pattern)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	o.Select = selected
	if !*list {
		return harness.Run(ctx, rows(), o)
	}
	for _, row := range rows() {
		_, _ = fmt.Fprintf(stdout, "%s (%s): %s\n", row.Key, row.Target, row.How)
	}
	return nil
}
