package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/examples/internal/runner"
	"github.com/compozy/temporal-redis/internal/screen"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

const workers = 2

// demo has the servers and workers of a run.
type demo struct {
	runner.Stack
	order      string // the id of the workflow
	page       string // the URL of the workflow in the web UI
	log        string // the file with the log of both workers
	killsRedis bool
}

// start starts Redis, Temporal, the web UI and two workers. Call Stop even if it fails.
func (d *demo) start(ctx context.Context, s settings) error {
	d.RedisURL, d.TemporalAddress = s.redis, s.temporal
	if err := d.Start(ctx, redistest.WithPersistence()); err != nil {
		return fmt.Errorf("%w; --redis and --temporal choose the servers", err)
	}
	d.order = "order-" + time.Now().Format("150405")
	d.page = d.WebURL + "/?workflow=" + url.QueryEscape(d.order)
	d.log = filepath.Join(d.Dir, "workers.log")
	d.killsRedis = s.chaos && d.Redis != nil
	for range workers {
		if err := d.startProgram(); err != nil {
			return err
		}
	}
	d.OnStop(d.terminateOrder)
	return nil
}

// startProgram starts examples/order. Without arguments that is a worker; with one it starts an order.
func (d *demo) startProgram(args ...string) error {
	program, err := runner.Program("order")
	if err != nil {
		return err
	}
	env := append(procs.Environ("TEMPORAL_", "REDIS_"),
		"REDIS_URL="+d.RedisURL,
		"TEMPORAL_ADDRESS="+d.TemporalAddress,
		"TASK_QUEUE="+d.order, // so that your other workers do not get the order
	)

	log, err := os.OpenFile(d.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the child process has its own descriptor
	process, err := procs.Start(procs.Command{Path: program, Args: args, Env: env, Output: log})
	if err != nil {
		return fmt.Errorf("%w; make demo builds it", err)
	}
	d.OnStop(func() { process.Stop(runner.StopTimeout) })
	return nil
}

// terminateOrder terminates the demo's workflow, so that it does not stay open without workers on the
// user's Temporal server.
func (d *demo) terminateOrder() {
	ctx, cancel := context.WithTimeout(context.Background(), runner.StopTimeout)
	defer cancel()
	_ = d.Temporal.TerminateWorkflow(ctx, d.order, "", "the demo has ended") // fails if the order has already ended
}

const (
	// outageAfter is how long the second charge has run when Redis is killed.
	outageAfter = time.Second
	// outageTime is how long Redis stays down. It outlasts the second charge, so the third charge has to wait for Redis.
	outageTime = 6 * time.Second
	// refreshEvery is how often the elapsed times are redrawn.
	refreshEvery = 250 * time.Millisecond
)

// plan describes what will happen to Redis.
func (d *demo) plan() string {
	if !d.killsRedis {
		return "Redis stays up."
	}
	return fmt.Sprintf("During the second charge, Redis is killed for %d s.", int(outageTime.Seconds()))
}

// follow starts the order and shows its events until it has ended.
func (d *demo) follow(ctx context.Context, out io.Writer) (*seen, error) {
	sub, err := d.Hub.Subscribe(ctx, d.order)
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
			if secondChargeRuns && d.killsRedis && !s.outageIsDue {
				s.outageIsDue = true
				go func() { restarted <- d.killRedis(ctx) }()
			}
		case <-refresh.C:
			outage := d.Hub.Outage()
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

// killRedis kills the demo's Redis, and starts it again later. The data survives, because this Redis persists it.
func (d *demo) killRedis(ctx context.Context) error {
	runner.Wait(ctx, outageAfter)
	d.Redis.Kill()
	return d.RestartRedisAfter(ctx, outageTime)
}

const charges = 3 // the number of charges in the order

// check compares what happened with what the plugin promises, and prints both.
func (d *demo) check(ctx context.Context, s *seen, out io.Writer) error {
	log, err := os.ReadFile(d.log)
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

	list := runner.Checklist{Out: out}
	_, _ = fmt.Fprintln(out)
	list.Check(work.started == charges, "the code ran %d times for %d charges", work.started, charges)
	if d.killsRedis {
		waited := s.outage > 0 && len(s.paused) > 0
		list.Check(waited, "Redis was unavailable for %.1f s: %d charge waited for it, and none failed", s.outage.Seconds(), len(s.paused))
	}
	list.Check(work.maxConcurrent == 1, "at most %d charge ran at a time, according to the workers' log", work.maxConcurrent)
	list.Check(work.rising, "each charge had a higher fencing token than the one before")
	list.Check(history < configs, "%d kB of configs stayed out of Temporal's history, which has %d kB", configs/1000, history/1000)
	list.Check(delay < time.Second, "a status was on the screen after %s (median)", delay.Round(100*time.Microsecond))
	return list.Err
}

// sizes returns the bytes of the order's configs and of its history.
func (d *demo) sizes(ctx context.Context) (configs, history int, err error) {
	store, err := d.Plugin.Store(ctx)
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
	run, err := d.Temporal.DescribeWorkflowExecution(ctx, d.order, "")
	if err != nil {
		return configs, 0, err
	}
	return configs, int(run.GetWorkflowExecutionInfo().GetHistorySizeBytes()), nil
}
