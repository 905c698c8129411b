// Command enginedemo is `make engine`. It starts PostgreSQL, Redis, Temporal and two workers of the example engine,
// and runs 20 workflows. Halfway through, it kills Redis and restarts it empty. It exits with 1 if a check fails.
//
// The engine's executable must be in the same directory as this one.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/compozy/temporal-redis/examples/internal/runner"
)

const usage = "usage: make engine [ARGS=FILE]; examples/pgstate/engine/README.md describes the YAML file"

func main() {
	runner.Main(func(ctx context.Context) int { return run(ctx, os.Args[1:]) })
}

func run(ctx context.Context, args []string) int {
	switch {
	case len(args) == 1 && (args[0] == "--help" || args[0] == "-h"):
		fmt.Println(usage)
		return 0
	case len(args) == 0 || strings.HasPrefix(args[0], "-"):
		fmt.Fprintln(os.Stderr, usage)
		return runner.ExitUsage
	}
	file := strings.Join(args, " ") // the shell splits an unquoted path at its spaces
	return runner.Report(ctx, os.Stderr, "engine", show(ctx, file))
}

// show runs the workflows of a file, shows them and checks them.
func show(ctx context.Context, file string) error {
	tasks, err := readTasks(ctx, file)
	if err != nil {
		return err
	}
	fmt.Println("starting PostgreSQL, Redis, Temporal and two workers")
	var s stack
	defer s.Stop()
	if err := s.start(ctx); err != nil {
		return err
	}
	fmt.Printf("\n%d workflows run the tasks of %s.\nHalfway through, Redis is killed, and restarts empty after %v.\nIn a browser: %s\n\n",
		workflows, file, outageTime, s.WebURL)

	seen, err := play(ctx, &s, file, tasks)
	if err != nil {
		return errors.Join(err, s.workerLogs())
	}
	r := report{tasks: tasks, seen: seen}
	if r.rows, err = readRows(ctx, s.postgresURL); err != nil {
		return err
	}
	if r.metrics, err = scrape(ctx, s.workerURLs); err != nil {
		return errors.Join(err, s.workerLogs())
	}
	if err := r.print(os.Stdout); err != nil {
		return errors.Join(err, s.workerLogs())
	}
	fmt.Println("\nNext: examples/pgstate/engine/README.md explains the code, and how to copy it.")
	runner.KeepOpen(ctx, os.Stdout, s.WebURL)
	return nil
}
