//go:build integration && nightly

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/compozy/temporal-redis/examples/internal/runner"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestEngine_gives_a_reused_id_a_new_state_and_new_answers(t *testing.T) {
	e := startEngine(t)
	for _, prompt := range []string{"old", "new"} {
		e.startWorkflow("tasks: [{id: a, critical: true, prompt: " + prompt + "}]")
		testinfra.Must(t, e.result())
	}
	if got := e.row(); !slices.Equal(got.Journal, []request{{"a", "new"}}) || len(got.Answers) != 2 {
		t.Errorf("got %+v; want only the new request, and an answer of each run", got)
	}
}

func TestEngine_starts_a_workflow_while_Redis_is_down(t *testing.T) {
	e := startEngine(t)
	e.Redis.Kill()
	e.startWorkflow("tasks: [{id: a}]")
	testinfra.Must(t, e.Redis.Restart(t.Context()))
	testinfra.Must(t, e.result())
}

func TestEngine_does_not_retry_a_permanent_error(t *testing.T) {
	e := startEngine(t)
	_, err := e.db.Exec(t.Context(), "ALTER TABLE states ADD CONSTRAINT never_ends CHECK (status = 'RUNNING')")
	testinfra.Must(t, err)
	e.startWorkflow("tasks: [{id: a}]")
	if err := e.result(); err == nil || !strings.Contains(err.Error(), "never_ends") {
		t.Errorf("got %v; want the violated constraint", err)
	}
}

func TestEngine_keeps_the_update_of_another_writer(t *testing.T) {
	e := startEngine(t)
	tx, err := e.db.Begin(t.Context())
	testinfra.Must(t, err)
	defer func() { _ = tx.Rollback(t.Context()) }()
	_, err = tx.Exec(t.Context(), "LOCK TABLE answers") // stops the task after Begin
	testinfra.Must(t, err)
	e.startWorkflow("tasks: [{id: a}]")
	e.await("SELECT FROM states")

	writer, err := e.db.Begin(t.Context())
	testinfra.Must(t, err)
	defer func() { _ = writer.Rollback(t.Context()) }()
	_, err = writer.Exec(t.Context(), `UPDATE states SET output = '[{"Task": "other"}]'`)
	testinfra.Must(t, err)
	testinfra.Must(t, tx.Rollback(t.Context()))
	e.await("SELECT FROM pg_stat_activity WHERE wait_event = 'transactionid'") // Finish waits for the writer
	testinfra.Must(t, writer.Commit(t.Context()))

	testinfra.Must(t, e.result())
	if got := e.row(); got.Status != "SUCCESS" || len(got.Journal) != 1 {
		t.Errorf("got %+v; want both updates", got)
	}
}

func TestEngine_stops_the_task_of_a_canceled_workflow(t *testing.T) {
	e := startEngine(t)
	e.startWorkflow("tasks: [{id: a, critical: true, duration: 1m}]")
	e.await("SELECT FROM states WHERE output <> '[]'")
	testinfra.Must(t, e.Temporal.CancelWorkflow(t.Context(), testID, ""))
	if err, got := e.result(), e.row(); err == nil || got.Status != "CANCELED" || len(got.Answers) > 0 {
		t.Errorf("got %v and %+v; want CANCELED, and no answer", err, got)
	}
}

func TestEngine_keeps_a_task_alive_beyond_its_heartbeat_timeout(t *testing.T) {
	e := startEngine(t)
	e.startWorkflow("tasks: [{id: a, critical: true, duration: 20s}]")
	testinfra.Must(t, e.result())
}

const testID = "report"

// testEngine is a stack that runs one workflow id.
type testEngine struct {
	stack
	t  *testing.T
	db *pgxpool.Pool
}

var buildEngine = sync.OnceValue(func() error {
	path, err := runner.Program("engine")
	if err != nil {
		return err
	}
	if out, err := exec.Command("go", "build", "-o", path, "../../engine").CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
})

func startEngine(t *testing.T) *testEngine {
	t.Helper()
	t.Parallel()
	testinfra.Must(t, buildEngine())
	e := &testEngine{t: t}
	t.Cleanup(e.Stop)
	testinfra.Must(t, e.start(t.Context()))
	var err error
	e.db, err = pgxpool.New(t.Context(), e.postgresURL)
	testinfra.Must(t, err)
	t.Cleanup(e.db.Close)
	return e
}

func (e *testEngine) startWorkflow(text string) {
	e.t.Helper()
	file := filepath.Join(e.Dir, "tasks.yaml")
	testinfra.Must(e.t, os.WriteFile(file, []byte(text), 0o600))
	_, err := runEngine(e.t.Context(), e.env, "start", file, testID)
	testinfra.Must(e.t, err)
}

func (e *testEngine) result() error {
	ctx, cancel := context.WithTimeout(e.t.Context(), 45*time.Second)
	defer cancel()
	return e.Temporal.GetWorkflow(ctx, testID, "").Get(ctx, nil)
}

func (e *testEngine) row() row {
	e.t.Helper()
	rows, err := readRows(e.t.Context(), e.postgresURL)
	if err != nil || len(rows) != 1 {
		e.t.Fatalf("got %v, %v; want one row", rows, err)
	}
	return rows[0]
}

// await waits until a query returns a row.
func (e *testEngine) await(query string) {
	e.t.Helper()
	testinfra.Eventually(e.t, query, func() bool { return e.db.QueryRow(e.t.Context(), query).Scan() == nil })
}
