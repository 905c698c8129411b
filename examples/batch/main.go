// Command batch runs a batch of model calls against a mock provider, on three workers behind a queue limit. The
// transport learns what the provider allows, a chat overtakes the batch, a 429 pauses all workers, and on-call lowers
// the limit. At the end it checks each claim against the provider's record: the exit code is 1 if a check fails.
//
//	make batch
//
// worker.go has the workflow, the activity and the limit.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
)

func main() {
	if err := runUntilInterrupted(); err != nil {
		fmt.Fprintln(os.Stderr, "batch:", err)
		os.Exit(1)
	}
}

func runUntilInterrupted() error {
	if len(os.Args) > 1 {
		return fmt.Errorf("unexpected argument %q; it takes none", os.Args[1])
	}
	logging.Disable()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process immediately
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return run(ctx, filepath.Join(filepath.Dir(self), "temporal-redis"), os.Stdout)
}
