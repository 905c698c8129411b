//go:build unix

// Command install puts a Temporal development server into bin/, unless there is one there or on
// PATH.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	root, err := devserver.Root()
	if err == nil {
		err = devserver.Provide(ctx, root, os.Stderr)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
