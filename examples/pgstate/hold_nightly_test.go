//go:build integration && nightly

package pgstate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
	"github.com/compozy/temporal-redis/locking"
)

const (
	depositors = 200
	accountSQL = `CREATE TABLE account (balance int); INSERT INTO account VALUES (0);
		CREATE TABLE deposits (workflow text PRIMARY KEY, balance int, at timestamptz DEFAULT now());
		CREATE TABLE flushes (workflow text); CREATE TABLE rejections (workflow text);`
	stallsSQL = `SELECT coalesce(string_agg(format('%ss before %s', round(gap), balance), ', ' ORDER BY balance), 'none')
		FROM (SELECT balance, extract(epoch FROM at - lag(at) OVER (ORDER BY at)) AS gap FROM deposits) AS gaps WHERE gap > 5`
)

// deposit reads the balance, sleeps, and writes it back with 1 added. With losesLock, Redis is flushed just before the
// write.
func deposit(ctx workflow.Context, losesLock bool) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: 20 * time.Second})
	return temporalredis.RunLocked(ctx, "account", func(ctx workflow.Context) error {
		var balance int
		if err := workflow.ExecuteActivity(ctx, "Read").Get(ctx, &balance); err != nil {
			return err
		}
		if err := workflow.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		return workflow.ExecuteActivity(ctx, "Write", balance+1, losesLock).Get(ctx, nil)
	})
}

// bank is what the test and its workers know of the servers.
type bank struct {
	Temporal, Queue, Postgres, Redis string
	LockURLs                         []string
	IsGuarded                        bool // otherwise only the lock protects the row
}

// teller has the activities.
type teller struct {
	bank bank
	pool *pgxpool.Pool
}

func (a *teller) Read(ctx context.Context) (balance int, _ error) {
	err := a.transact(ctx, func(tx pgx.Tx) error { return tx.QueryRow(ctx, "SELECT balance FROM account").Scan(&balance) })
	return balance, err
}

func (a *teller) Write(ctx context.Context, balance int, losesLock bool) error {
	ctx = context.WithoutCancel(ctx) // like code that does not notice a loss
	if losesLock {
		if err := a.loseLock(ctx); err != nil {
			return err
		}
	}
	return a.transact(ctx, func(tx pgx.Tx) error {
		inserted, err := tx.Exec(ctx, "INSERT INTO deposits VALUES ($1, $2) ON CONFLICT DO NOTHING", activity.GetInfo(ctx).WorkflowExecution.ID, balance)
		if err == nil && inserted.RowsAffected() == 1 { // otherwise an earlier attempt has written
			_, err = tx.Exec(ctx, "UPDATE account SET balance = $1", balance)
		}
		return err
	})
}

// loseLock flushes Redis, and waits until the next holder has read.
func (a *teller) loseLock(ctx context.Context) error {
	options, err := redis.ParseURL(a.bank.Redis)
	if err != nil {
		return err
	}
	server := redis.NewClient(options)
	defer server.Close()
	if err := server.FlushAll(ctx).Err(); err != nil {
		return err
	}
	if _, err := a.pool.Exec(ctx, "INSERT INTO flushes VALUES ($1)", activity.GetInfo(ctx).WorkflowExecution.ID); err != nil {
		return err
	}
	lease, _ := locking.FromContext(ctx)
	for range time.Tick(50 * time.Millisecond) { // the test kills the process in the end
		var stored uint64
		if err := a.pool.QueryRow(ctx, selectFence, lease.Resource()).Scan(&stored); err != nil || stored > lease.Fence() {
			return err
		}
	}
	return nil
}

const staleWrite = "StaleWrite"

func (a *teller) transact(ctx context.Context, do func(pgx.Tx) error) error {
	err := pgx.BeginFunc(ctx, a.pool, func(tx pgx.Tx) error {
		if lease, _ := locking.FromContext(ctx); a.bank.IsGuarded {
			if err := Guard(ctx, tx, lease); err != nil {
				return err
			}
		}
		return do(tx)
	})
	if !errors.Is(err, ErrStaleFence) {
		return err
	}
	// The workflow may see only the loss of its lock, so the test learns of the write here.
	_, errOfNote := a.pool.Exec(ctx, "INSERT INTO rejections VALUES ($1)", activity.GetInfo(ctx).WorkflowExecution.ID)
	return temporal.NewNonRetryableApplicationError(err.Error(), staleWrite, errOfNote)
}

// connect returns a client with the plugin, and the database.
func (b bank) connect(t *testing.T) (client.Client, *temporalredis.Plugin, *pgxpool.Pool) {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Redis: temporalredis.RedisOptions{URL: b.Redis}, LockURLs: b.LockURLs, LockTTL: 5 * time.Second,
		Logger: quiet, Registerer: prometheus.NewRegistry(), Environment: func(string) (string, bool) { return "", false },
	})
	must(t, err)
	t.Cleanup(func() { _ = plugin.Close(context.Background()) })
	c, err := client.Dial(client.Options{HostPort: b.Temporal, Logger: sdklog.NewStructuredLogger(quiet), Plugins: []client.Plugin{plugin}})
	must(t, err)
	t.Cleanup(c.Close)
	pool, err := pgxpool.New(t.Context(), b.Postgres)
	must(t, err)
	t.Cleanup(pool.Close)
	return c, plugin, pool
}

// bankEnv is the variable that passes the bank, as JSON, to the process of a worker.
const bankEnv = "PGSTATE_TEST_BANK"

// TestWorkerProcess tests nothing. It is the main function of a worker.
func TestWorkerProcess(t *testing.T) {
	var b bank
	if err := json.Unmarshal([]byte(os.Getenv(bankEnv)), &b); err != nil {
		t.Skip("other tests run this in a separate process")
	}
	c, _, pool := b.connect(t)
	w := sdkworker.New(c, b.Queue, sdkworker.Options{DeadlockDetectionTimeout: 10 * time.Second})
	w.RegisterWorkflow(deposit)
	w.RegisterActivity(&teller{bank: b, pool: pool})
	must(t, w.Start())
	_, _ = io.Copy(io.Discard, os.Stdin) // until the test ends, even if its process is killed
}

// startWorker starts the process of a worker, and returns the function that kills it.
func (b bank) startWorker(t *testing.T) (kill func()) {
	t.Helper()
	config, err := json.Marshal(b)
	must(t, err)
	self, err := os.Executable()
	must(t, err)
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^TestWorkerProcess$")
	cmd.Env, cmd.Stderr = append(os.Environ(), bankEnv+"="+string(config)), t.Output()
	_, err = cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return kill
}

// rush is a run of all depositors, and what disturbs it.
type rush struct {
	bank
	t       *testing.T
	random  *rand.Rand
	client  client.Client
	locks   *locking.Manager
	pool    *pgxpool.Pool
	masters []*redistest.Server
	workers [3]func() // each kills one

	runs      []client.WorkflowRun
	withdrawn []string // the ids of those that were canceled or terminated
}

func startRush(ctx context.Context, t *testing.T, masters int, isGuarded bool) *rush {
	t.Helper()
	addr, stop, err := devserver.Shared(ctx)
	must(t, err)
	t.Cleanup(stop)
	main := redistest.Start(t, redistest.WithPersistence())
	r := &rush{t: t, random: rand.New(rand.NewPCG(seed.Get(), 0)), masters: []*redistest.Server{main}}
	r.bank = bank{Temporal: addr, Queue: fmt.Sprint("bank-", rand.Uint64()), Postgres: pgtest.Start(t).URL(), Redis: main.URL(), IsGuarded: isGuarded}
	if masters > 1 {
		r.masters = nil
		for range masters {
			master := redistest.Start(t, redistest.WithPersistence())
			r.masters, r.LockURLs = append(r.masters, master), append(r.LockURLs, master.URL())
		}
	}
	var plugin *temporalredis.Plugin
	r.client, plugin, r.pool = r.connect(t)
	r.locks, err = plugin.Locks(ctx)
	must(t, err)
	_, err = r.pool.Exec(ctx, Schema+accountSQL)
	must(t, err)
	for i := range r.workers {
		r.workers[i] = r.startWorker(t)
	}
	for i := range depositors {
		r.runs = append(r.runs, r.start(ctx, isGuarded && i%25 == 10))
	}
	return r
}

func (r *rush) start(ctx context.Context, losesLock bool) client.WorkflowRun {
	run, err := r.client.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: r.Queue}, deposit, losesLock)
	must(r.t, err)
	return run
}

func (r *rush) count(ctx context.Context, query string, args ...any) (n int) {
	must(r.t, r.pool.QueryRow(ctx, query, args...).Scan(&n))
	return n
}

func (r *rush) killWorker(context.Context) {
	i := r.random.IntN(len(r.workers))
	r.workers[i]()
	r.workers[i] = r.startWorker(r.t)
}

func (r *rush) restartMaster(context.Context) {
	master := r.masters[r.random.IntN(len(r.masters))]
	master.Kill()
	<-time.After(2 * time.Second)
	master.MustRestart(r.t)
}

// withdraw returns the fault that cancels or terminates the holder, and the last workflow that still waits.
func (r *rush) withdraw(terminates bool) func(context.Context) {
	return func(ctx context.Context) {
		var held []locking.Held
		testinfra.EventuallyContext(ctx, r.t, "a workflow holds the lock", func() bool {
			held, _ = r.locks.List(ctx)
			return len(held) == 1 && held[0].RunID != "" && held[0].Masters > held[0].Of/2
		})
		for _, id := range []string{held[0].Owner.WorkflowID, r.runs[depositors-1-len(r.withdrawn)].GetID()} {
			r.withdrawn = append(r.withdrawn, id)
			if terminates {
				_ = r.client.TerminateWorkflow(ctx, id, "", "") // it may have finished meanwhile
			} else {
				_ = r.client.CancelWorkflow(ctx, id, "")
			}
		}
	}
}

// outcomes waits for all workflows, and counts them by the type of their error.
func (r *rush) outcomes(ctx context.Context) map[string]int {
	counted := make(map[string]int)
	for _, run := range r.runs {
		err := run.Get(ctx, nil)
		switch {
		case err == nil && r.count(ctx, "SELECT count(*) FROM deposits WHERE workflow = $1", run.GetID()) == 1:
			counted["succeeded"]++
		case slices.Contains(r.withdrawn, run.GetID()):
			counted["withdrawn"]++
		case r.IsGuarded && hasType(err, staleWrite):
			counted[staleWrite]++
		case r.IsGuarded && hasType(err, "LeaseLost"):
			counted["LeaseLost"]++
		default:
			r.t.Errorf("%s: got %v; want a deposit", run.GetID(), err)
		}
	}
	return counted
}

// rejectStaleWrite has one holder lose its lock, and write after the next one. In the rush, a fault may prevent each
// such write.
func (r *rush) rejectStaleWrite(ctx context.Context) {
	stale := r.start(ctx, true)
	isIn := func(table string) func() bool {
		return func() bool {
			return r.count(ctx, "SELECT count(*) FROM "+table+" WHERE workflow = $1", stale.GetID()) > 0
		}
	}
	testinfra.EventuallyContext(ctx, r.t, "the holder has lost its lock", isIn("flushes"))
	must(r.t, r.start(ctx, false).Get(ctx, nil))
	testinfra.EventuallyContext(ctx, r.t, "the holder has tried to write", func() bool { return isIn("rejections")() || isIn("deposits")() })
	if err := stale.Get(ctx, nil); !hasType(err, "LeaseLost") || isIn("deposits")() {
		r.t.Errorf("got %v, and a deposit: %v; want the loss of the lock, and none", err, isIn("deposits")())
	}
}

// hasType reports whether an error or one of its causes has the type.
func hasType(err error, errType string) bool {
	app, isApp := errors.AsType[*temporal.ApplicationError](err)
	return isApp && (app.Type() == errType || hasType(app.Unwrap(), errType))
}

// Each run takes minutes, because a terminated holder blocks the others for one.
func TestRunLocked_loses_no_update(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		masters int
		flushes bool
	}{
		"one Redis":                  {masters: 1},
		"three lock masters":         {masters: 3},
		"FLUSHALL, and with a guard": {masters: 1, flushes: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
			defer cancel()
			began := time.Now()
			r := startRush(ctx, t, test.masters, test.flushes)
			round := []func(context.Context){r.killWorker, r.restartMaster, r.withdraw(false), r.killWorker, r.restartMaster, r.withdraw(true)}
			for i, fault := range slices.Repeat(round, 2) {
				testinfra.EventuallyContext(ctx, t, "more deposits are made", func() bool {
					<-time.After(50 * time.Millisecond)
					return r.count(ctx, "SELECT count(*) FROM deposits") >= 12*(i+1)
				})
				fault(ctx)
			}

			outcomes := r.outcomes(ctx)
			must(t, r.start(ctx, false).Get(ctx, nil)) // the lock is free for the next caller
			if test.flushes {
				r.rejectStaleWrite(ctx)
			}
			balance, deposits := r.count(ctx, "SELECT balance FROM account"), r.count(ctx, "SELECT count(*) FROM deposits")
			t.Logf("%v after %v: %d deposits, and a balance of %d", outcomes, time.Since(began).Round(time.Second), deposits, balance)
			var stalls string
			must(t, r.pool.QueryRow(ctx, stallsSQL).Scan(&stalls))
			t.Log("times without a deposit:", stalls)
			if balance != deposits || r.count(ctx, "SELECT count(DISTINCT balance) FROM deposits") != deposits {
				t.Errorf("got a balance of %d after %d deposits; want no lost update", balance, deposits)
			}
		})
	}
}
