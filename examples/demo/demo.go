package main

import (
	"context"
	"errors"
	"fmt"
	"io"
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

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
	"github.com/compozy/temporal-redis/redisstate"
)

const workers = 2

// Timeouts for startup and shutdown.
const (
	connectTimeout = 10 * time.Second
	stopTimeout    = 2 * time.Second
)

// demo has the servers and workers of a run.
type demo struct {
	order           string // the id of the workflow
	redisURL        string
	temporalAddress string
	page            string            // its URL
	log             string            // the file with the log of both workers
	killable        *redistest.Server // nil if Redis stays up

	// These belong to this process, which only watches.
	temporal client.Client
	plugin   *temporalredis.Plugin
	hub      *notifier.Hub

	stops []func() // in start order
}

// begin starts Redis, Temporal, two workers and the page. If one fails, it stops all.
func begin(ctx context.Context, s settings) (*demo, error) {
	d := &demo{order: "order-" + time.Now().Format("150405"), redisURL: s.redis, temporalAddress: s.temporal}
	if err := d.start(ctx, s); err != nil {
		d.stop()
		return nil, err
	}
	return d, nil
}

func (d *demo) start(ctx context.Context, s settings) error {
	dir, err := os.MkdirTemp("", "demo-")
	if err != nil {
		return err
	}
	d.onStop(func() { _ = os.RemoveAll(dir) })
	d.log = filepath.Join(dir, "workers.log")

	if d.redisURL == "" {
		if err := d.startRedis(ctx, dir, s); err != nil {
			return err
		}
	}
	if d.temporalAddress == "" {
		if err := d.startTemporal(ctx); err != nil {
			return err
		}
	}
	if err := d.connect(ctx); err != nil {
		return err
	}
	for range workers {
		if err := d.startProgram(); err != nil {
			return err
		}
	}
	return d.serve(ctx)
}

func (d *demo) startRedis(ctx context.Context, dir string, s settings) error {
	server, err := redistest.Run(ctx, dir, redistest.WithPersistence())
	if err != nil {
		return err
	}
	d.onStop(server.Close)
	d.redisURL = server.URL()
	if s.chaos {
		d.killable = server
	}
	return nil
}

func (d *demo) startTemporal(ctx context.Context) error {
	server, err := devserver.Start(ctx, nil)
	if err != nil {
		return fmt.Errorf("%w; or pass a server with --temporal", err)
	}
	d.onStop(server.Stop)
	d.temporalAddress = server.Addr()
	return nil
}

// connect connects this process, which only watches.
func (d *demo) connect(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	quiet := slog.New(slog.DiscardHandler) // a log would disturb the table
	d.plugin, err = temporalredis.NewPlugin(temporalredis.Options{
		Redis:       temporalredis.RedisOptions{URL: d.redisURL},
		Environment: func(string) (string, bool) { return "", false },
		Logger:      quiet,
		Registerer:  prometheus.NewRegistry(),
	})
	if err != nil {
		return fmt.Errorf("--redis: %w", err)
	}
	d.onStop(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		_ = d.plugin.Close(ctx) // the process is exiting
	})
	if _, err := d.plugin.Inspect(ctx); err != nil {
		return fmt.Errorf("--redis: %w", err)
	}
	d.hub, err = d.plugin.Subscriber(ctx)
	if err != nil {
		return err
	}
	d.temporal, err = client.DialContext(ctx, client.Options{HostPort: d.temporalAddress, Logger: sdklog.NewStructuredLogger(quiet)})
	if err != nil {
		return fmt.Errorf("--temporal: no Temporal server at %.200q: %w", d.temporalAddress, err)
	}
	d.onStop(d.temporal.Close)
	return nil
}

// startProgram starts examples/order. Without arguments that is a worker; with one it starts an order.
func (d *demo) startProgram(args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	program := filepath.Join(filepath.Dir(self), "order")
	env := append(procs.Environ("TEMPORAL_", "REDIS_"),
		"REDIS_URL="+d.redisURL,
		"TEMPORAL_ADDRESS="+d.temporalAddress,
		"TASK_QUEUE="+d.order, // so that your other workers do not get the order
	)

	log, err := os.OpenFile(d.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600) //nolint:gosec // created by this process
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the child process has its own descriptor
	process, err := procs.Start(procs.Command{Path: program, Args: args, Env: env, Output: log})
	if err != nil {
		return fmt.Errorf("%w; make demo builds it", err)
	}
	d.onStop(func() { process.Stop(stopTimeout) })
	return nil
}

// serve shows the order in a browser until the demo ends.
func (d *demo) serve(ctx context.Context) error {
	handler, err := web.NewHandler(d.hub, web.Options{StatusSource: temporalredis.NewStatusSource(d.temporal, nil), Preload: true})
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }() // until Close
	d.onStop(func() { _ = server.Close() })
	d.page = "http://" + listener.Addr().String() + "/?workflow=" + url.QueryEscape(d.order)
	return nil
}

func (d *demo) onStop(stop func()) { d.stops = append(d.stops, stop) }

// stop stops everything in the reverse order. An order that still runs on the user's Temporal server is terminated,
// since its workers stop.
func (d *demo) stop() {
	if d.temporal != nil {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		_ = d.temporal.TerminateWorkflow(ctx, d.order, "", "the demo has ended") // fails if the order has already ended
	}
	for _, stop := range slices.Backward(d.stops) {
		stop()
	}
}

const (
	// outageAfter is how long the second charge has run when Redis is killed.
	outageAfter = time.Second
	// outageTime is longer than the rest of that charge, so the third one has to wait for Redis.
	outageTime = 6 * time.Second
	// refreshEvery is how often the elapsed times are redrawn.
	refreshEvery = 250 * time.Millisecond
)

// plan describes what will happen to Redis.
func (d *demo) plan() string {
	if d.killable == nil {
		return "Redis stays up."
	}
	return fmt.Sprintf("During the second charge, Redis is killed for %d s.", int(outageTime.Seconds()))
}

// follow starts the order and shows its events until it has ended.
func (d *demo) follow(ctx context.Context, out io.Writer) (*seen, error) {
	sub, err := d.hub.Subscribe(ctx, d.order, notifier.WithStatusSource(temporalredis.NewStatusSource(d.temporal, nil)))
	if err != nil {
		return nil, err
	}
	defer sub.Close()
	if err := d.startProgram(d.order); err != nil {
		return nil, err
	}

	s := &seen{began: make(map[string]bool), paused: make(map[string]bool)}
	view := screen.New(out, screen.Options{})
	refresh := time.NewTicker(refreshEvery)
	defer refresh.Stop()
	restarted := make(chan error, 1)
	for err == nil {
		select {
		case ev := <-sub.Events():
			err = view.Draw(ev)
			s.note(ev)
			if ev.EndsWorkflow() {
				return s, errors.Join(err, errorOf(ev))
			}
			secondChargeRuns := len(s.began) == 2
			if secondChargeRuns && d.killable != nil && !s.outageIsDue {
				s.outageIsDue = true
				go func() { restarted <- d.killRedis(ctx) }()
			}
		case <-refresh.C:
			outage := d.hub.Outage()
			if outage.Away {
				s.outage += refreshEvery
			}
			err = view.Refresh(outage, nil)
		case err = <-restarted:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return nil, err
}

// killRedis kills the demo's Redis, and starts it again later. Its data is on disk.
func (d *demo) killRedis(ctx context.Context) error {
	wait(ctx, outageAfter)
	d.killable.Kill()
	wait(ctx, outageTime)
	if err := d.killable.Restart(ctx); err != nil {
		return fmt.Errorf("restart Redis: %w", err)
	}
	return nil
}

// wait waits for d, or until ctx is done.
func wait(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-ctx.Done()
}

const charges = 3 // of the order

// check compares what happened with what the plugin promises, and prints both.
func (d *demo) check(ctx context.Context, s *seen, out io.Writer) error {
	log, err := os.ReadFile(d.log) //nolint:gosec // created by this process
	if err != nil {
		return err
	}
	configs, history, err := d.sizes(ctx)
	if err != nil {
		return err
	}
	work := readLog(string(log))
	slices.Sort(s.delays)
	delay := s.delays[len(s.delays)/2]

	failed := false
	report := func(ok bool, format string, args ...any) {
		word := "ok  "
		if !ok {
			word = "FAIL"
			failed = true
		}
		_, _ = fmt.Fprintf(out, word+"  "+format+"\n", args...)
	}
	_, _ = fmt.Fprintln(out)
	report(work.started == charges, "the code ran %d times for %d charges", work.started, charges)
	if d.killable != nil {
		waited := s.outage > 0 && len(s.paused) > 0
		report(waited, "Redis was unavailable for %.1f s: %d charge waited for it, and none failed", s.outage.Seconds(), len(s.paused))
	}
	report(work.maxConcurrent == 1, "at most %d charge ran at a time, according to the workers' log", work.maxConcurrent)
	report(work.rising, "each charge had a higher fencing token than the one before")
	report(history < configs, "%d kB of configs stayed out of Temporal's history, which has %d kB", configs/1000, history/1000)
	report(delay < time.Second, "a status was on the screen after %s (median)", delay.Round(100*time.Microsecond))
	if failed {
		return errors.New("a check failed")
	}
	return nil
}

// sizes returns the bytes of the order's configs and of its history.
func (d *demo) sizes(ctx context.Context) (configs, history int, err error) {
	store, err := d.plugin.Store(ctx)
	if err != nil {
		return 0, 0, err
	}
	for key, err := range store.Scan(ctx, redisstate.Scope{Workflow: d.order}) {
		if err != nil {
			return 0, 0, err
		}
		config, err := store.Get(ctx, key)
		if err != nil {
			return 0, 0, err
		}
		configs += len(config.JSON())
	}
	run, err := d.temporal.DescribeWorkflowExecution(ctx, d.order, "")
	if err != nil {
		return configs, 0, err
	}
	return configs, int(run.GetWorkflowExecutionInfo().GetHistorySizeBytes()), nil
}
