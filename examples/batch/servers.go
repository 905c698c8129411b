package main

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

const (
	workers     = 3
	stopTimeout = 2 * time.Second
)

// account has the mock provider's rate limits. The workers learn them from the responses.
var account = mockprovider.Account{Rules: mockprovider.Anthropic, Requests: 1000, Tokens: 120_000, Output: 40_000, PerToken: 3 * time.Millisecond}

// serverSettings make Temporal keep a strict order by priority.
var serverSettings = map[string]string{
	"matching.useNewMatcher":               "true", // the default from server 1.31 on
	"matching.numTaskqueueReadPartitions":  "1",
	"matching.numTaskqueueWritePartitions": "1",
}

// servers are Redis, Temporal, the provider and the workers.
type servers struct {
	redisURL string
	provider *mockprovider.Provider
	temporal client.Client // the client of the last worker
	stops    []func()      // cleanup functions, which stop calls in reverse order
}

// start starts the servers and the workers. Call stop even if it fails.
func (s *servers) start(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "batch-")
	if err != nil {
		return err
	}
	s.onStop(func() { _ = os.RemoveAll(dir) })
	redis, err := redistest.Run(ctx, dir)
	if err != nil {
		return err
	}
	s.onStop(redis.Close)
	s.redisURL = redis.URL()

	temporal, err := devserver.Start(ctx, serverSettings)
	if err != nil {
		return err
	}
	s.onStop(temporal.Stop)
	s.provider = mockprovider.Serve(account)
	s.onStop(s.provider.Close)

	for range workers {
		if err := s.startWorker(ctx, temporal.Addr()); err != nil {
			return err
		}
	}
	return nil
}

// startWorker starts a worker with its own plugin and connections, as a process would have.
func (s *servers) startWorker(ctx context.Context, temporalAddress string) error {
	quiet := slog.New(slog.DiscardHandler)
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		QueueLimits:  map[string]temporalredis.Limit{queue: limit},
		Redis:        temporalredis.RedisOptions{URL: s.redisURL},
		Environment:  func(string) (string, bool) { return "", false },
		DrainTimeout: stopTimeout,
		Logger:       quiet,
		Registerer:   prometheus.NewRegistry(),
	})
	if err != nil {
		return err
	}
	s.onStop(func() { _ = plugin.Close(context.WithoutCancel(ctx)) }) // the process is exiting, so the error does not matter
	s.temporal, err = client.DialContext(ctx, client.Options{
		HostPort: temporalAddress, Plugins: []client.Plugin{plugin}, Logger: sdklog.NewStructuredLogger(quiet),
	})
	if err != nil {
		return err
	}
	s.onStop(s.temporal.Close)

	w := worker.New(s.temporal, queue, worker.Options{})
	register(w, s.provider.Client().URL)
	if err := w.Start(); err != nil {
		return err
	}
	s.onStop(w.Stop)
	return nil
}

func (s *servers) onStop(stop func()) { s.stops = append(s.stops, stop) }

func (s *servers) stop() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}
