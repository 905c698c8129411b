package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.temporal.io/sdk/client"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

const (
	workers      = 2
	startTimeout = time.Minute // of a worker
	stopTimeout  = 2 * time.Second
)

// stack has the servers and the workers.
type stack struct {
	redis       *redistest.Server // without persistence
	postgresURL string
	env         []string // of the engine's processes
	workerURLs  []string
	logFiles    []string // of the workers

	// These belong to this process, which only watches.
	temporal client.Client
	hub      *notifier.Hub
	webURL   string

	stops []func() // in start order
}

// start starts everything. Call stop even if it fails.
func (s *stack) start(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "engine-")
	if err != nil {
		return err
	}
	s.onStop(func() { _ = os.RemoveAll(dir) })
	postgres, err := pgtest.Run(ctx)
	if err != nil {
		return err
	}
	s.onStop(postgres.Close)
	s.postgresURL = postgres.URL()
	if s.redis, err = redistest.Run(ctx, dir); err != nil {
		return err
	}
	s.onStop(s.redis.Close)
	temporal, err := devserver.Start(ctx, nil)
	if err != nil {
		return err
	}
	s.onStop(temporal.Stop)

	s.env = append(procs.Environ("TEMPORAL_", "REDIS_", "PG", "DATABASE_URL", "METRICS_ADDRESS"),
		"DATABASE_URL="+s.postgresURL, "REDIS_URL="+s.redis.URL(), "TEMPORAL_ADDRESS="+temporal.Addr())
	for i := range workers {
		logFile := filepath.Join(dir, fmt.Sprintf("worker-%d.log", i+1))
		if _, err := loopback.Listen(func(port int) error { return s.startWorker(ctx, loopback.Address(port), logFile) }); err != nil {
			return err
		}
	}
	if err := s.connect(ctx, temporal.Addr()); err != nil {
		return err
	}
	return s.serveWebUI(ctx)
}

func (s *stack) startWorker(ctx context.Context, address, logFile string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	path, err := enginePath()
	if err != nil {
		return err
	}
	url := "http://" + address
	command := procs.Command{Path: path, Args: []string{"worker"}, Env: append(slices.Clone(s.env), "METRICS_ADDRESS="+address)}
	process, err := procs.StartServer(ctx, command, logFile, func(ctx context.Context) error {
		_, err := get(ctx, url+"/readyz")
		return err
	})
	if err != nil {
		return err
	}
	s.onStop(func() { process.Stop(stopTimeout) })
	s.workerURLs = append(s.workerURLs, url)
	s.logFiles = append(s.logFiles, logFile)
	return nil
}

func (s *stack) connect(ctx context.Context, temporalAddress string) error {
	quiet := slog.New(slog.DiscardHandler) // a log would disturb the table
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis:       temporalredis.RedisOptions{URL: s.redis.URL()},
		Environment: func(string) (string, bool) { return "", false },
		Logger:      quiet,
	})
	if err != nil {
		return err
	}
	s.onStop(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		_ = plugin.Close(ctx) // the process is exiting
	})
	if s.hub, err = plugin.Subscriber(ctx); err != nil {
		return err
	}
	if s.temporal, err = client.DialContext(ctx, client.Options{HostPort: temporalAddress, Logger: quiet}); err != nil {
		return err
	}
	s.onStop(s.temporal.Close)
	return nil
}

func (s *stack) serveWebUI(ctx context.Context) error {
	handler, err := web.NewHandler(s.hub, web.Options{StatusSource: temporalredis.NewStatusSource(s.temporal, nil), Preload: true})
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }() // until Close
	s.onStop(func() { _ = server.Close() })
	s.webURL = "http://" + listener.Addr().String()
	return nil
}

// workerLogs returns the ends of the workers' logs, to join with an error.
func (s *stack) workerLogs() (logs error) {
	for _, file := range s.logFiles {
		logs = errors.Join(logs, fmt.Errorf("the end of %s:\n%s", filepath.Base(file), procs.Tail(file)))
	}
	return logs
}

func (s *stack) onStop(stop func()) { s.stops = append(s.stops, stop) }

func (s *stack) stop() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}
