//go:build compozy && unix

package compozy

import (
	"context"
	_ "embed"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

//go:embed newest.yaml
var newestProject string

// callsOfPlan is the number of model calls of the workflow "plan": a basic task, 3 in parallel and a collection of 4.
const callsOfPlan = 8

// programs are the paths of what the tests run.
type programs struct {
	engines map[string]string // by build
	tables  string            // SQL
	command string            // temporal-redis
}

func buildPrograms(t *testing.T) programs {
	t.Helper()
	_, err := exec.LookPath("bun") // the engine does not start without it
	must(t, err)
	root, err := devserver.Root()
	must(t, err)
	work := filepath.Join(root, ".build", "compozy")
	built := programs{engines: make(map[string]string), command: filepath.Join(work, "temporal-redis")}
	for _, build := range []string{Patched, Unpatched} {
		built.engines[build], err = Build(t.Context(), os.Getenv("COMPOZY"), work, root, build)
		must(t, err)
	}
	built.tables, err = Tables(work, Patched)
	must(t, err)
	must(t, runIn(t.Context(), root, "go", "build", "-mod=readonly", "-o", built.command, "./cmd/temporal-redis"))
	return built
}

// stage is a Redis, a PostgreSQL, a Temporal server and a provider for the engines of one build.
type stage struct {
	programs programs
	build    string
	provider *provider
	redis    *redistest.Server
	postgres string         // URL
	temporal string         // host:port
	reader   *worker.Plugin // reads what the engines have stored
}

func newStage(t *testing.T, built programs, build string, requestsPerMinute int) *stage {
	t.Helper()
	temporal, err := devserver.Start(t.Context(), nil)
	must(t, err)
	t.Cleanup(temporal.Stop)
	database, err := StartPostgres(t.Context(), built.tables)
	must(t, err)
	t.Cleanup(database.Close)
	s := &stage{
		programs: built, build: build, temporal: temporal.Addr(), postgres: database.URL(),
		provider: startProvider(t, requestsPerMinute), redis: redistest.Start(t, redistest.WithConfig("appendonly", "yes")),
	}
	s.reader, err = worker.NewPlugin(worker.Options{
		Redis:  redisstate.Options{URL: s.redis.URL()},
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	must(t, err)
	t.Cleanup(func() { must(t, s.reader.Close(context.Background())) })
	return s
}

// startEngine starts an engine. The engines of a stage share their task queue.
func (s *stage) startEngine(t *testing.T) *Engine {
	t.Helper()
	port, err := loopback.Port()
	must(t, err)
	mcpPort, err := loopback.Port()
	must(t, err)
	o := Options{Program: s.programs.engines[s.build], Dir: t.TempDir(), Temporal: s.temporal, Redis: s.redis.URL(), Storage: s.reader.ExternalStorage()}
	must(t, writeProject(o.Dir, newestProject, map[string]any{"instructions": instructions(12), "providers": s.provider.urls()}))
	env := append(s.provider.environment(), "MCP_PROXY_MODE=standalone", "MCP_PROXY_HOST=127.0.0.1", "MCP_PROXY_PORT="+strconv.Itoa(mcpPort))
	if s.build == Unpatched {
		env = append(env, "WORKER_MAX_CONCURRENT_ACTIVITIES=100") // as the patch has, so that slots do not decide
	}
	engine, err := launch(t.Context(), o, port, []string{
		"start", "--config", "compozy.yaml", "--temporal-mode", "remote", "--db-conn-string", s.postgres, "--db-auto-migrate=false",
	}, env...)
	must(t, err)
	t.Cleanup(func() {
		engine.Stop()
		if err := engine.process.Err(); err != nil {
			t.Errorf("the engine did not stop cleanly: %v", err)
		}
		if t.Failed() {
			t.Log(procs.Tail(filepath.Join(o.Dir, "log")))
		}
	})
	return engine
}

// command prepares a call of temporal-redis.
func (s *stage) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.programs.command, args...)
	cmd.Env = []string{"REDIS_URL=" + s.redis.URL()}
	return cmd
}

// execution is a workflow that has been started.
type execution struct {
	engine       *Engine
	workflow, id string
}

func (e execution) temporalID() string { return e.workflow + "-" + e.id }

// execute starts a workflow n times.
func execute(t *testing.T, engine *Engine, workflow string, n int) (started []execution) {
	t.Helper()
	for range n {
		id, err := engine.execute(t.Context(), workflow)
		must(t, err)
		started = append(started, execution{engine, workflow, id})
	}
	return started
}

// finish waits for workflows and reports the figures. With the patch, none may fail.
func (s *stage) finish(t *testing.T, started []execution) {
	t.Helper()
	var failures []error
	for _, e := range started {
		if err := e.engine.await(t.Context(), e.temporalID()); err != nil {
			failures = append(failures, err)
		}
	}
	calls := s.provider.Calls()
	t.Logf("%d of %d workflows failed; %d of %d requests were rejected", len(failures), len(started), calls.Rejected(), len(calls))
	switch {
	case len(failures) == 0:
	case s.build == Patched:
		t.Error(failures)
	default:
		t.Log("the first failure:", failures[0])
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
