package runner

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

const (
	// StopTimeout is how long each part of a stack may take to stop.
	StopTimeout    = 2 * time.Second
	connectTimeout = 10 * time.Second
)

var quiet = slog.New(slog.DiscardHandler) // log lines would garble the table on the terminal

// Stack has Redis, Temporal, the web UI, and the connections with which this process watches an example.
type Stack struct {
	RedisURL, TemporalAddress string // if one is empty, Start starts that server

	Dir      string            // a temporary directory, which Stop removes
	Redis    *redistest.Server // nil if the caller has set RedisURL
	Temporal client.Client
	Plugin   *temporalredis.Plugin
	Hub      *notifier.Hub
	WebURL   string

	stops []func() // in start order
}

// Start starts everything. Call Stop even if it fails.
func (s *Stack) Start(ctx context.Context, options ...redistest.Option) (err error) {
	if s.Dir, err = os.MkdirTemp("", "example-"); err != nil {
		return err
	}
	s.OnStop(func() { _ = os.RemoveAll(s.Dir) })
	if s.RedisURL == "" {
		if s.Redis, err = redistest.Run(ctx, s.Dir, options...); err != nil {
			return err
		}
		s.OnStop(s.Redis.Close)
		s.RedisURL = s.Redis.URL()
	}
	if s.TemporalAddress == "" {
		server, err := devserver.Start(ctx, nil)
		if err != nil {
			return err
		}
		s.OnStop(server.Stop)
		s.TemporalAddress = server.Addr()
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := s.connectRedis(ctx); err != nil {
		return fmt.Errorf("connect to Redis: %w", err)
	}
	if s.Temporal, err = client.DialContext(ctx, client.Options{HostPort: s.TemporalAddress, Logger: quiet}); err != nil {
		return fmt.Errorf("no Temporal server at %.200q: %w", s.TemporalAddress, err)
	}
	s.OnStop(s.Temporal.Close)
	return s.serveWebUI(ctx)
}

// RestartRedisAfter restarts a killed Redis once the outage has lasted that long.
func (s *Stack) RestartRedisAfter(ctx context.Context, outage time.Duration) error {
	Wait(ctx, outage)
	if err := s.Redis.Restart(ctx); err != nil {
		return fmt.Errorf("restart Redis: %w", err)
	}
	return nil
}

// OnStop adds a function for Stop to call.
func (s *Stack) OnStop(stop func()) { s.stops = append(s.stops, stop) }

// Stop stops everything in the reverse order.
func (s *Stack) Stop() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}

func (s *Stack) connectRedis(ctx context.Context) (err error) {
	s.Plugin, err = temporalredis.NewPlugin(temporalredis.Options{
		Redis:             temporalredis.RedisOptions{URL: s.RedisURL},
		TemporalNamespace: "default", // the stack uses Redis before it has a client
		Environment:       func(string) (string, bool) { return "", false },
		Logger:            quiet,
		Registerer:        prometheus.NewRegistry(),
	})
	if err != nil {
		return err
	}
	s.OnStop(func() {
		ctx, cancel := context.WithTimeout(context.Background(), StopTimeout)
		defer cancel()
		_ = s.Plugin.Close(ctx) // the process is exiting
	})
	if _, err := s.Plugin.Inspect(ctx); err != nil {
		return err
	}
	s.Hub, err = s.Plugin.Subscriber(ctx)
	return err
}

func (s *Stack) serveWebUI(ctx context.Context) error {
	handler, err := web.NewHandler(s.Hub, web.Options{
		Authorize: web.AllowAll, Preload: true,
	})
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }() // until Close
	s.OnStop(func() { _ = server.Close() })
	s.WebURL = "http://" + listener.Addr().String()
	return nil
}
