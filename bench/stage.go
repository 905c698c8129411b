//go:build unix

package main

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// stage is the common setup of the benchmarks that run activities: a Temporal server, and a plugin with one config
// saved in its Redis.
type stage struct {
	temporal string // host:port
	plugin   *worker.Plugin
	config   *taskconfig.Config // 12 KB of JSON
	ref      redisstate.Ref
}

func newStage(ctx context.Context, env *harness.Env, redis ...redistest.Option) (*stage, error) {
	temporal, err := devserver.Start(ctx, nil)
	if err != nil {
		return nil, err
	}
	env.OnClose(temporal.Stop)
	s := &stage{temporal: temporal.Addr(), config: taskconfig.OfSize(env.Rand(), 12<<10)}
	s.plugin, err = newPlugin(ctx, env, redis...)
	if err != nil {
		return nil, err
	}
	store, err := s.plugin.Store(ctx)
	if err != nil {
		return nil, err
	}
	s.ref, err = redisstate.For[taskconfig.Config](store).Set(ctx, "", s.config.ID, s.config)
	return s, err
}

// newPlugin returns a plugin with its default settings, on a Redis of its own.
func newPlugin(ctx context.Context, env *harness.Env, redis ...redistest.Option) (*worker.Plugin, error) {
	server, _, err := env.Redis(ctx, 1, redis...)
	if err != nil {
		return nil, err
	}
	return pluginWith(ctx, env, worker.Options{Redis: redisstate.Options{URL: server.URL()}})
}

// pluginWith returns a plugin that logs nothing and ignores the environment.
func pluginWith(ctx context.Context, env *harness.Env, options worker.Options) (*worker.Plugin, error) {
	options.Logger = slog.New(slog.DiscardHandler)
	options.Registerer = prometheus.NewRegistry()
	options.Environment = func(string) (string, bool) { return "", false }
	options.TemporalNamespace = client.DefaultNamespace // some rows use the plugin without a client
	plugin, err := worker.NewPlugin(options)
	if err != nil {
		return nil, err
	}
	env.Cleanup(func() error { return plugin.Close(context.WithoutCancel(ctx)) })
	return plugin, nil
}

// side is one side of a comparison: a worker with its own client and task queue.
type side struct {
	client client.Client
	queue  string
	plugin *worker.Plugin // nil if the worker runs without the plugin
}

// setup describes the worker of a side.
type setup struct {
	queue       string
	plugin      *worker.Plugin // nil if the worker runs without the plugin
	slots       int            // the number of activity slots
	register    func(sdkworker.Registry)
	compresses  bool // the client gzips its requests to Temporal, a default that the plugin turns off
	sdkDefaults bool // the worker uses the SDK's default numbers of slots and pollers
}

// start starts a worker. Unless sdkDefaults is set, it has the same pollers with and without the plugin, so that a row
// shows what the plugin costs, and not what its better defaults gain.
func (s *stage) start(env *harness.Env, setup setup) (side, error) {
	options := client.Options{HostPort: s.temporal, Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler))}
	if !setup.compresses {
		options.ConnectionOptions = devserver.Connection()
	}
	if setup.plugin != nil {
		options.Plugins = []client.Plugin{setup.plugin}
	}
	c, err := client.Dial(options)
	if err != nil {
		return side{}, err
	}
	env.OnClose(c.Close)
	workerOptions := sdkworker.Options{
		MaxConcurrentActivityExecutionSize: setup.slots,
		MaxConcurrentActivityTaskPollers:   worker.DefaultActivityPollers,
		MaxConcurrentWorkflowTaskPollers:   worker.DefaultWorkflowPollers,
	}
	if setup.sdkDefaults {
		workerOptions = sdkworker.Options{}
	}
	w := sdkworker.New(c, setup.queue, workerOptions)
	setup.register(w)
	if err := w.Start(); err != nil {
		return side{}, err
	}
	env.OnClose(w.Stop)
	return side{client: c, queue: setup.queue, plugin: setup.plugin}, nil
}

// workflowID prefixes id with the side's task queue, so that the workflow ids of the sides do not collide.
func (s side) workflowID(id string) string { return s.queue + "-" + id }

// start starts a workflow.
func (s side) start(ctx context.Context, id string, workflow, input any) (client.WorkflowRun, error) {
	return s.client.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: s.workflowID(id), TaskQueue: s.queue}, workflow, input)
}

// run runs a workflow to its end.
func (s side) run(ctx context.Context, id string, workflow, input any) error {
	run, err := s.start(ctx, id, workflow, input)
	if err != nil {
		return err
	}
	return run.Get(ctx, nil)
}

// flush waits until the side's events are in Redis, so that sending them takes none of the other side's time.
func (s side) flush(ctx context.Context) error {
	if s.plugin == nil {
		return nil
	}
	publisher, err := s.plugin.Publisher(ctx)
	if err != nil {
		return err
	}
	return publisher.Flush(ctx)
}
