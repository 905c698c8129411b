// Command service summarizes documents with an LLM for several tenants. It runs as two processes, "service api" and
// "service worker". README.md lists their environment variables, and `make service` starts both.
package main

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/envconfig"
	sdklog "go.temporal.io/sdk/log"
	"golang.org/x/sync/errgroup"

	temporalredis "github.com/compozy/temporal-redis"
)

const stopTimeout = 20 * time.Second

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) (err error) {
	roles := map[string]func(context.Context, client.Client, *temporalredis.Plugin) error{"api": runAPI, "worker": runWorker}
	if len(args) != 1 || roles[args[0]] == nil {
		return errors.New("usage: service api|worker")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		QueueLimits: map[string]temporalredis.Limit{llmQueue: {Concurrency: maxCalls}},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, plugin.Close(context.Background())) }() // sends the last events

	options, err := envconfig.LoadDefaultClientOptions()
	if err != nil {
		return err
	}
	options.Plugins = []client.Plugin{plugin}
	options.Logger = sdklog.NewStructuredLogger(slog.Default())
	c, err := client.DialContext(ctx, options)
	if err != nil {
		return err
	}
	defer c.Close()

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return roles[args[0]](ctx, c, plugin) })
	if address := os.Getenv("METRICS_ADDRESS"); address != "" { // a port of its own, because metrics have no login
		group.Go(func() error { return serve(ctx, newServer(address, plugin.Handler())) })
	}
	return group.Wait()
}

func newServer(address string, handler http.Handler) *http.Server {
	return &http.Server{Addr: address, Handler: handler, ReadHeaderTimeout: 10 * time.Second}
}

// serve runs a server until ctx is done, and then waits for the open requests.
func serve(ctx context.Context, server *http.Server) error {
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return server.Shutdown(ctx)
}
