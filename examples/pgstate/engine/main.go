// Command engine runs workflows that are written in YAML. PostgreSQL stores their configs and states, and Redis
// serves both. README.md lists the environment variables, and `make engine` runs the engine through an outage.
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
	"go.temporal.io/api/enums/v1"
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
func withEngine(ctx context.Context, use func(*engine) error) (err error) {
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

	plugin, err := temporalredis.NewPlugin(temporalredis.Options{Redis: temporalredis.RedisOptions{Source: db}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, plugin.Close(ctx)) }() // sends the last events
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

// start saves the tasks in Redis and PostgreSQL, and starts a workflow with references to them.
func (e *engine) start(ctx context.Context, workflowID string, tasks []Task) error {
	store, err := e.plugin.Store(ctx)
	if err != nil {
		return err
	}
	steps, err := saveTasks(ctx, store, workflowID, tasks)
	if err != nil {
		return err
	}
	if err := e.db.Create(ctx, workflowID, tasks, steps); err != nil {
		return err
	}
	_, err = e.temporal.ExecuteWorkflow(ctx, client.StartWorkflowOptions{
		ID: workflowID, TaskQueue: queue, // a second run of an id would find the state of the first
		WorkflowIDReusePolicy: enums.WORKFLOW_ID_REUSE_POLICY_REJECT_DUPLICATE, WorkflowExecutionErrorWhenAlreadyStarted: true,
	}, RunTasks, steps)
	return err
}

func saveTasks(ctx context.Context, store *redisstate.Store, workflowID string, tasks []Task) (steps []Step, _ error) {
	var entries []temporalredis.Entry
	for _, task := range tasks {
		entries = append(entries, temporalredis.Entry{ID: workflowID + "/" + task.ID, Workflow: workflowID, Value: task})
	}
	refs, err := store.Set(ctx, entries...)
	for i, ref := range refs {
		steps = append(steps, Step{ID: tasks[i].ID, Needs: tasks[i].Needs, Critical: tasks[i].Critical, Config: ref})
	}
	return steps, err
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
	w.RegisterActivity(&executor{states: e.db, counters: counters, model: mockModel})
	return w.Run(worker.InterruptCh())
}
