package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Time-outs of the start and the end.
const (
	connectTimeout = 10 * time.Second
	stopTimeout    = 2 * time.Second
)

// demo has the servers and workers of a run.
type demo struct {
	order    string
	page     string
	log      string            // file with the log of both workers
	killable *redistest.Server // nil if Redis stays up
	temporal client.Client
	plugin   *worker.Plugin
	hub      *notifier.Hub

	program string   // examples/order
	env     []string // of its processes
	stops   []func() // in the order of the starts
}

// begin starts Redis, Temporal, two workers and the page. If one fails, it stops all.
func begin(ctx context.Context, s settings) (d *demo, err error) {
	d = &demo{order: "order-" + time.Now().Format("150405")}
	defer func() {
		if err != nil {
			d.stop()
		}
	}()
	dir, err := os.MkdirTemp("", "demo-")
	if err != nil {
		return d, err
	}
	d.stops = append(d.stops, func() { _ = os.RemoveAll(dir) })
	self, err := os.Executable()
	if err != nil {
		return d, err
	}
	d.program, d.log = filepath.Join(filepath.Dir(self), "order"), filepath.Join(dir, "workers.log")
	if s.redis == "" {
		server, err := redistest.Run(ctx, dir, redistest.WithPersistence())
		if err != nil {
			return d, err
		}
		d.stops = append(d.stops, server.Close)
		s.redis = server.URL()
		if s.chaos {
			d.killable = server
		}
	}
	if s.temporal == "" {
		server, err := devserver.Start(ctx, nil)
		if err != nil {
			return d, fmt.Errorf("%w; or name a server by --temporal", err)
		}
		d.stops = append(d.stops, server.Stop)
		s.temporal = server.Addr()
	}
	if err := d.connect(ctx, s); err != nil {
		return d, err
	}
	// With a task queue of its own, your other workers do not get the order.
	d.env = append(procs.Environ("TEMPORAL_", "REDIS_"), "REDIS_URL="+s.redis, "TEMPORAL_ADDRESS="+s.temporal, "TASK_QUEUE="+d.order)
	for range 2 {
		if err := d.run(); err != nil {
			return d, err
		}
	}
	return d, d.serve(ctx)
}

// connect connects this process, which only watches.
func (d *demo) connect(ctx context.Context, s settings) (err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	quiet := slog.New(slog.DiscardHandler) // a log would disturb the table
	d.plugin, err = worker.NewPlugin(worker.Options{
		Redis: redisstate.Options{URL: s.redis}, Environment: func(string) (string, bool) { return "", false },
		Logger: quiet, Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		return fmt.Errorf("--redis: %w", err)
	}
	d.stops = append(d.stops, func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		_ = d.plugin.Close(ctx) // the process ends
	})
	if _, err := d.plugin.Inspect(ctx); err != nil {
		return fmt.Errorf("--redis: %w", err)
	}
	d.hub, err = d.plugin.Subscriber(ctx)
	if err != nil {
		return err
	}
	d.temporal, err = client.DialContext(ctx, client.Options{HostPort: s.temporal, Logger: sdklog.NewStructuredLogger(quiet)})
	if err != nil {
		return fmt.Errorf("--temporal: no Temporal server at %.200q: %w", s.temporal, err)
	}
	d.stops = append(d.stops, d.temporal.Close)
	return nil
}

// run starts the order program: without arguments as a worker, or to start an order.
func (d *demo) run(args ...string) error {
	log, err := os.OpenFile(d.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600) //nolint:gosec // made by this process
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the process has its own
	process, err := procs.Start(procs.Command{Path: d.program, Args: args, Env: d.env, Output: log})
	if err != nil {
		return fmt.Errorf("%w; make demo builds it", err)
	}
	d.stops = append(d.stops, func() { process.Stop(stopTimeout) })
	return nil
}

// serve shows the order in a browser until the demo ends.
func (d *demo) serve(ctx context.Context) error {
	handler, err := web.NewHandler(d.hub, web.Options{StatusSource: worker.NewStatusSource(d.temporal, nil), Preload: true})
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }() // until Close
	d.stops = append(d.stops, func() { _ = server.Close() })
	d.page = "http://" + listener.Addr().String() + "/?workflow=" + url.QueryEscape(d.order)
	return nil
}

// stop stops everything in the reverse order. An order that still runs on the user's Temporal server
// is terminated, since its workers end.
func (d *demo) stop() {
	if d.temporal != nil {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		_ = d.temporal.TerminateWorkflow(ctx, d.order, "", "the demo has ended") // an error if it has ended
	}
	for _, stop := range slices.Backward(d.stops) {
		stop()
	}
}
