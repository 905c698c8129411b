// Command run is `make service`: it runs examples/service and its servers until it is interrupted.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/compozy/temporal-redis/internal/testinfra/servicestack"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "service:", err)
		os.Exit(1)
	}
}

func run() error {
	logging.Disable()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process immediately
	var s servicestack.Stack
	defer s.Stop()
	if err := s.Start(ctx, func(context.Context, string) { <-time.After(time.Second) }); err != nil {
		return err
	}
	fmt.Printf(`Open %s, and log in as one of these tenants:

  user acme, password %s
  user beta, password %s

metrics  %s (worker), %s (API)
Redis    %s
logs     %s

Ctrl-C stops everything.
`, s.URL, s.Keys["acme"], s.Keys["beta"], s.Worker.MetricsURL, s.API.MetricsURL, s.RedisURL, s.Dir)
	<-ctx.Done()
	return nil
}
