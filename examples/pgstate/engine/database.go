package main

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/examples/pgstate"
	"github.com/compozy/temporal-redis/locking"
)

// The advisory lock lets several processes start concurrently.
var schema = `SELECT pg_advisory_xact_lock(hashtext('engine schema'));
	CREATE TABLE IF NOT EXISTS task_configs (id text, digest text, config json NOT NULL, PRIMARY KEY (id, digest));` + pgstate.Schema

// database is PostgreSQL, the source of truth for configs and states.
type database struct {
	pool   *pgxpool.Pool
	states *pgstate.States
}

// Create stores the first state and the configs of a workflow, in one transaction. It is safe to retry.
func (d *database) Create(ctx context.Context, workflowID string, tasks []Task, steps []Step) error {
	var batch pgx.Batch
	batch.Queue("INSERT INTO states VALUES ($1, 'RUNNING', '[]') ON CONFLICT DO NOTHING", workflowID)
	for i, step := range steps {
		batch.Queue("INSERT INTO task_configs VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", step.Config.ID, step.Config.Digest, tasks[i])
	}
	return d.pool.SendBatch(ctx, &batch).Close()
}

// Load is the plugin's Source. It returns the stored JSON and not a Task, so that references
// keep working after Task has got a new field.
func (d *database) Load(ctx context.Context, key temporalredis.Key) (temporalredis.Entry, error) {
	var config json.RawMessage
	err := d.pool.QueryRow(ctx, "SELECT config FROM task_configs WHERE id = $1 AND digest = $2", key.ID, key.Digest).Scan(&config)
	if errors.Is(err, pgx.ErrNoRows) {
		err = temporalredis.ErrNotFound
	}
	return temporalredis.Entry{Value: config}, err
}

// State reads a state through the cache.
func (d *database) State(ctx context.Context, workflowID string) (State, error) {
	row, err := d.states.Get(ctx, workflowID)
	if err != nil {
		return State{}, err
	}
	state := State{Status: row.Status}
	err = json.Unmarshal(row.Output, &state.Journal)
	return state, err
}

// Update changes a state. It fails if the activity holds no lock, or if a later holder has written.
func (d *database) Update(ctx context.Context, workflowID string, change func(*State)) error {
	lease, _ := locking.FromContext(ctx)
	return d.states.Change(ctx, workflowID, func(ctx context.Context, tx pgx.Tx) error {
		if err := pgstate.Guard(ctx, tx, lease); err != nil {
			return err
		}
		var state State
		if err := tx.QueryRow(ctx, "SELECT status, output FROM states WHERE id = $1", workflowID).Scan(&state.Status, &state.Journal); err != nil {
			return err
		}
		change(&state)
		_, err := tx.Exec(ctx, "UPDATE states SET status = $2, output = $3 WHERE id = $1", workflowID, state.Status, state.Journal)
		return err
	})
}
