//go:build unix

package compozy

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	sdklog "go.temporal.io/sdk/log"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// Options say where an engine finds its servers.
type Options struct {
	Program  string // of Build
	Dir      string // an empty one for its project, caches and log
	Temporal string // host:port
	Postgres string // URL of a database with the tables of Tables
	Redis    string // URL
	// Storage reads results that the engine has stored in Redis.
	Storage converter.ExternalStorage
	// Instructions is the size of the instructions of all three agents, in KB.
	Instructions int
}

// Engine is a running server of Compozy, with its worker.
type Engine struct {
	process  *procs.Process
	url      string
	temporal client.Client
}

//go:embed project.yaml
var project string

// Start starts an engine whose project has 4 tasks in sequence, 4 in parallel and a collection of 8.
func Start(ctx context.Context, o Options) (*Engine, error) {
	port, err := loopback.Port()
	if err != nil {
		return nil, err
	}
	if err := writeProject(o.Dir, project, map[string]any{
		"name":         "bench-" + strconv.Itoa(port), // names the task queue
		"agents":       []string{"guide", "critic", "writer"},
		"instructions": instructions(o.Instructions),
	}); err != nil {
		return nil, err
	}
	return launch(ctx, o, port, []string{"dev", "--log-level", "error", "--db-conn-string", o.Postgres})
}

// launch starts an engine for the project in o.Dir, and waits until it serves its API.
func launch(ctx context.Context, o Options, port int, args []string, env ...string) (*Engine, error) {
	log, err := os.Create(filepath.Join(o.Dir, "log"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	e := &Engine{url: "http://" + loopback.Address(port) + "/api/v0/"}
	e.temporal, err = client.DialContext(ctx, client.Options{
		HostPort: o.Temporal, ExternalStorage: o.Storage, Logger: sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler)),
	})
	if err != nil {
		return nil, err
	}
	e.process, err = procs.Start(procs.Command{
		Path: o.Program, Dir: o.Dir, Output: log,
		Args: slices.Concat(args, []string{
			"--host", "127.0.0.1", "--port", strconv.Itoa(port), "--cwd", o.Dir, "--env-file", "",
			"--temporal-host", o.Temporal, "--temporal-namespace", "default",
		}),
		Env: slices.Concat(procs.Environ("REDIS_", "TEMPORAL", "HOME=", "XDG_"), env, []string{"HOME=" + o.Dir, "REDIS_URL=" + o.Redis}),
	})
	if err != nil {
		e.temporal.Close()
		return nil, err
	}
	if err := e.awaitAnswer(ctx); err != nil {
		e.Stop()
		text, _ := os.ReadFile(log.Name())
		return nil, fmt.Errorf("the engine does not answer: %w\n%s", err, text[max(0, len(text)-2000):])
	}
	return e, nil
}

// awaitAnswer waits for up to a minute until the engine serves its API.
func (e *Engine) awaitAnswer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := e.call(ctx, http.MethodGet, "workflows", "", nil)
		if err == nil || e.process.Err() != nil || ctx.Err() != nil {
			return err
		}
		<-time.After(100 * time.Millisecond)
	}
}

// instructions returns those of one agent, if three agents have this many KB.
func instructions(kb int) string {
	text := "You plan a day in the city. Answer briefly, name your sources, and never invent a place. "
	return strings.Repeat(text, 1+kb<<10/3/len(text))
}

// writeProject fills in a template such as project.yaml, and writes its files. Each follows a line with its name.
func writeProject(dir, project string, values map[string]any) error {
	var files strings.Builder
	err := template.Must(template.New("").Delims("<<", ">>").Parse(project)).Execute(&files, values)
	if err != nil {
		return err
	}
	for file := range strings.SplitSeq(files.String(), "\n--- ") {
		name, content, _ := strings.Cut(file, "\n")
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// Run runs a workflow and returns the size of its history in bytes.
func (e *Engine) Run(ctx context.Context) (history int64, err error) {
	id, err := e.execute(ctx, "plan")
	if err != nil {
		return 0, err
	}
	if err := e.await(ctx, id); err != nil {
		return 0, err
	}
	d, err := e.temporal.DescribeWorkflowExecution(ctx, id, "")
	if err != nil {
		return 0, err
	}
	return d.GetWorkflowExecutionInfo().GetHistorySizeBytes(), nil
}

// execute starts a workflow of the project, and returns the engine's id of the execution.
func (e *Engine) execute(ctx context.Context, workflow string) (string, error) {
	var started struct {
		Data struct {
			ID string `json:"exec_id"`
		}
	}
	err := e.call(ctx, http.MethodPost, "workflows/"+workflow+"/executions", `{"input":{"city":"Lisbon"}}`, &started)
	return started.Data.ID, err
}

// await waits for the workflow with this id in Temporal, and returns an error unless it succeeds.
func (e *Engine) await(ctx context.Context, id string) error {
	var state struct{ Status string }
	if err := e.temporal.GetWorkflow(ctx, id, "").Get(ctx, &state); err != nil {
		return err
	}
	if state.Status != "SUCCESS" {
		return fmt.Errorf("workflow %s ended as %q", id, state.Status)
	}
	return nil
}

func (e *Engine) call(ctx context.Context, method, path, body string, answer any) error {
	request, err := http.NewRequestWithContext(ctx, method, e.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(text, answer)
}

// Stop stops the engine and its worker.
func (e *Engine) Stop() {
	e.process.Stop(30 * time.Second)
	e.temporal.Close()
}
