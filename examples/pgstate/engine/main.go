// Command engine runs workflows that are written in YAML. PostgreSQL stores their configs, states and answers.
// README.md lists the environment variables, and `make engine` runs the engine through an outage.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/worker"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/examples/pgstate"
	"github.com/compozy/temporal-redis/redisstate"
)

const queue = "engine"

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 1 && args[0] == "worker" {
		return withEngine(ctx, func(e *engine) error { return e.work(ctx) })
	}
	isCheck, isStart := len(args) == 2 && args[0] == "check", len(args) > 2 && args[0] == "start"
	if !isCheck && !isStart {
		return errors.New("usage: engine check FILE | start FILE WORKFLOW_ID... | worker")
	}
	text, err := os.ReadFile(args[1]) //nolint:gosec // the user names the file
	if err != nil {
		return err
	}
	tasks, err := parseTasks(text)
	if err != nil {
		return fmt.Errorf("%s: %w", args[1], err)
	}
	if isCheck {
		return json.NewEncoder(os.Stdout).Encode(tasks)
	}
	return withEngine(ctx, func(e *engine) error {
		for _, id := range args[2:] {
			if err := e.start(ctx, id, tasks); err != nil {
				return fmt.Errorf("start %s: %w", id, err)
			}
		}
		return nil
	})
}

type engine struct {
	db       *database
	plugin   *temporalredis.Plugin
	temporal client.Client
}

// withEngine connects to PostgreSQL, Temporal and Redis, calls use, and disconnects.
func withEngine(ctx context.Context, use func(*engine) error) error {
	if os.Getenv("DATABASE_URL") == "" {
		return errors.New("set DATABASE_URL, for example to postgres://user@localhost/engine")
	}
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	if _, err := pool.Exec(ctx, schema); err != nil {
		return fmt.Errorf("create the tables at DATABASE_URL: %w", err)
	}
	db := &database{pool: pool}

	plugin, err := temporalredis.NewPlugin(temporalredis.Options{Redis: temporalredis.RedisOptions{Source: db}, LockTTL: deadWorkerTimeout})
	if err != nil {
		return err
	}
	defer plugin.Close(ctx) // sends the last events; losing them in an outage must not fail the command
	c, err := client.DialContext(ctx, client.Options{HostPort: os.Getenv("TEMPORAL_ADDRESS"), Plugins: []client.Plugin{plugin}, Logger: slog.Default()})
	if err != nil {
		return fmt.Errorf("connect to TEMPORAL_ADDRESS: %w", err)
	}
	defer c.Close()

	redis, options, err := plugin.Redis(ctx) // with the plugin's key prefix and encryption keys
	if err != nil {
		return err
	}
	if db.states, err = pgstate.New(pool, redis, options); err != nil {
		return err
	}
	defer db.states.Close()
	return use(&engine{db: db, plugin: plugin, temporal: c})
}

// start saves the tasks, and starts a workflow with references to them. It also works while Redis is unavailable.
func (e *engine) start(ctx context.Context, workflowID string, tasks []Task) error {
	store, err := e.plugin.Store(ctx)
	if err != nil {
		return err
	}
	steps, configs, err := plan(store, workflowID, tasks)
	if err != nil {
		return err
	}
	if err := e.db.AddConfigs(ctx, tasks, steps); err != nil {
		return err
	}
	saveCtx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := store.Set(saveCtx, configs...); err != nil {
		slog.Warn("Workers will load the configs from PostgreSQL", "workflow", workflowID, "error", err)
	}
	options := client.StartWorkflowOptions{ID: workflowID, TaskQueue: queue, WorkflowExecutionErrorWhenAlreadyStarted: true}
	_, err = e.temporal.ExecuteWorkflow(ctx, options, RunTasks, steps)
	return err
}

// plan returns a step and a config for each task, without any I/O.
func plan(store *redisstate.Store, workflowID string, tasks []Task) (steps []Step, configs []temporalredis.Entry, _ error) {
	for _, task := range tasks {
		config := temporalredis.Entry{ID: workflowID + "/" + task.ID, Workflow: workflowID, Value: task}
		ref, err := store.RefOf(config)
		if err != nil {
			return nil, nil, err
		}
		configs = append(configs, config)
		steps = append(steps, Step{ID: task.ID, Needs: task.Needs, Critical: task.Critical, Config: ref})
	}
	return steps, configs, nil
}

// work runs a worker until the process is interrupted.
func (e *engine) work(ctx context.Context) error {
	counters, err := e.plugin.Counters(ctx)
	if err != nil {
		return err
	}
	if address := os.Getenv("METRICS_ADDRESS"); address != "" {
		server := &http.Server{Addr: address, Handler: e.plugin.Handler(), ReadHeaderTimeout: 10 * time.Second}
		go func() { log.Fatal(server.ListenAndServe()) }()
	}
	w := worker.New(e.temporal, queue, worker.Options{})
	w.RegisterWorkflow(RunTasks)
	w.RegisterActivity(&executor{db: e.db, counters: counters, model: mockModel})
	return w.Run(worker.InterruptCh())
}
