package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.temporal.io/api/taskqueue/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// startServe runs `serve` until the test ends, and returns its URL.
func startServe(t *testing.T, env map[string]string, args ...string) (url string) {
	t.Helper()
	url, stop := startStoppableServe(t, env, args...)
	t.Cleanup(func() {
		if got := stop(); got != 0 {
			t.Errorf("got exit code %d; want 0", got)
		}
	})
	return url
}

// startStoppableServe runs `serve` until stop is called or the test ends.
func startStoppableServe(t *testing.T, env map[string]string, args ...string) (url string, stop func() (exitCode int)) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	read, write := io.Pipe()
	code := make(chan int, 1)
	go func() {
		code <- run(ctx, append([]string{"serve", "--listen", "127.0.0.1:0"}, args...), cli.Streams{Out: write, Err: io.Discard}, clitest.LookupIn(env))
		write.Close()
	}()
	stop = sync.OnceValue(func() int {
		cancel()
		return <-code
	})
	t.Cleanup(func() { stop() })
	line := make([]byte, 200)
	n, err := read.Read(line)
	_, url, ok := strings.Cut(strings.TrimSpace(string(line[:n])), " at ")
	if err != nil || !ok {
		t.Fatalf("got %q, %v; want a URL", line[:n], err)
	}
	return url, stop
}

func get(t *testing.T, url string, change func(*http.Request)) (status int, text string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	change(request)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

func TestServe_requires_the_token(t *testing.T) {
	t.Parallel()
	p := newEventPublisher(t)
	p.publish("order-17", "r", runs, taskRan)
	env := p.env()
	env[cli.TokenVariable] = "C4n4ry"
	url := startServe(t, env)
	anonymous := func(*http.Request) {}
	for name, test := range map[string]struct {
		path   string
		with   func(*http.Request)
		status int
		text   string
	}{
		"the page in a browser": {"/", func(r *http.Request) { r.SetBasicAuth("me", "C4n4ry") }, http.StatusOK, "<title>Workflows"},
		"the data in a script": {
			"/workflows/order-17", func(r *http.Request) { r.Header.Set("Authorization", "Bearer C4n4ry") }, http.StatusOK, `"charge"`,
		},
		"the scheme in lower case": {
			"/workflows", func(r *http.Request) { r.Header.Set("Authorization", "bearer C4n4ry") }, http.StatusOK, "order-17",
		},
		"the token in lower case": {
			"/workflows", func(r *http.Request) { r.Header.Set("Authorization", "Bearer c4n4ry") }, http.StatusUnauthorized, "the password is the token",
		},
		"metrics":                 {"/metrics", func(r *http.Request) { r.SetBasicAuth("", "C4n4ry") }, http.StatusOK, "go_goroutines"},
		"a probe without a token": {"/readyz", anonymous, http.StatusOK, "ready"},
		"no token":                {"/workflows", anonymous, http.StatusUnauthorized, "the password is the token"},
		"a wrong token": {
			"/", func(r *http.Request) { r.SetBasicAuth("C4n4ry", "canary") }, http.StatusUnauthorized, "the password is the token",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if status, text := get(t, url+test.path, test.with); status != test.status || !strings.Contains(text, test.text) {
				t.Errorf("got %d %s; want %d with %q", status, text, test.status, test.text)
			}
		})
	}
	p.server.Close()
	if status, _ := get(t, url+"/readyz", anonymous); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz without Redis: got %d; want 503", status)
	}
}

func TestServe_starts_without_a_token_only_for_this_machine_or_with_allow_all(t *testing.T) {
	t.Parallel()
	withTLS := serveCommand{listen: "127.0.0.1:8088", certFile: "a.pem", keyFile: "a.key"}
	for _, v := range []serveCommand{{listen: ":8088"}, {listen: "0.0.0.0:8088"}, {listen: "[::]:8088"}, {listen: "example.com:8088"}, withTLS} {
		if err := v.checkAccess(clitest.LookupIn(nil)); err == nil || !strings.Contains(err.Error(), "--allow-all") {
			t.Errorf("%s: got %v; want a refusal that names the remedies", v.listen, err)
		}
		must(t, v.checkAccess(clitest.LookupIn(map[string]string{cli.TokenVariable: "C4n4ry"})))
		v.allowsAll = true
		must(t, v.checkAccess(clitest.LookupIn(nil)))
	}
	code, _, err := runCLI(t, map[string]string{cli.TokenVariable: " "}, "serve", "--listen", "127.0.0.1:0")
	if code != exitUsage || !strings.Contains(err, "the token is empty; set TEMPORAL_REDIS_TOKEN") {
		t.Errorf("got exit code %d, errors %q; want a refusal that names the remedies", code, err)
	}
	for args, want := range map[string]string{
		"--tls-cert=a": "need each other",
		"--allow-all --tls-cert=a.pem --tls-key=a.pem": "--tls-key: no such file",
	} {
		code, _, err := runCLI(t, nil, strings.Fields("serve "+args)...)
		if code == exitOK || !strings.Contains(err, want) {
			t.Errorf("%s: got exit code %d, errors %q; want a failure with %q", args, code, err, want)
		}
	}
}

// A page on the internet can point its own name at 127.0.0.1.
func TestServe_without_a_token_answers_only_to_known_host_names(t *testing.T) {
	t.Parallel()
	url := startServe(t, newEventPublisher(t).env(), "--host", "workflows.internal, box, Proxy:8088")
	for host, want := range map[string]int{
		"localhost:8088": http.StatusOK, "page.localhost": http.StatusOK, "127.0.0.1": http.StatusOK, "[::1]:8088": http.StatusOK, "BOX:80": http.StatusOK,
		"proxy:8088":   http.StatusOK,
		"evil.example": http.StatusForbidden, "localhost.evil.example": http.StatusForbidden, "192.0.2.1": http.StatusForbidden,
	} {
		status, text := get(t, url+"/workflows", func(r *http.Request) { r.Host = host })
		if status != want || (want != http.StatusOK && !strings.Contains(text, "start it with --host")) {
			t.Errorf("%s: got %d %s; want %d", host, status, text, want)
		}
	}
	if status, text := get(t, url+"/healthz", func(r *http.Request) { r.Host = "probe" }); status != http.StatusOK {
		t.Errorf("/healthz: got %d %s; want 200", status, text)
	}
}

func TestServe_with_allow_all_answers_to_any_host_name_unless_some_are_given(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]int{"--allow-all": http.StatusOK, "--allow-all --host box": http.StatusForbidden} {
		url := startServe(t, newEventPublisher(t).env(), strings.Fields(flags)...)
		if status, text := get(t, url+"/workflows", func(r *http.Request) { r.Host = "proxy.example" }); status != want {
			t.Errorf("%s: got %d %s; want %d", flags, status, text, want)
		}
	}
}

// growingQueues is a Temporal server whose backlogs grow, and whose queues have a poller without the limit.
type growingQueues struct{ stub }

func (growingQueues) DescribeTaskQueue(context.Context, *workflowservice.DescribeTaskQueueRequest) (*workflowservice.DescribeTaskQueueResponse, error) {
	return &workflowservice.DescribeTaskQueueResponse{
		Pollers: []*taskqueue.PollerInfo{{Identity: "old-worker", LastAccessTime: timestamppb.Now()}},
		Stats:   &taskqueue.TaskQueueStats{ApproximateBacklogCount: 5000, TasksAddRate: 500, TasksDispatchRate: 10},
	}, nil
}

// The web UI of serve knows as much about a backlog as the command limits, which is the control.
func TestServe_shows_the_whole_backlog_that_Temporal_reports(t *testing.T) {
	t.Parallel()
	temporal := serveStub(t, growingQueues{})
	o := newOnCall(t)
	o.worker.Reporter().NotePoller("anthropic", "new-worker")
	testinfra.Eventually(t, "limits warns of the old worker", func() bool {
		return strings.Contains(o.run("limits --temporal "+temporal), "without the limit by old-worker")
	})

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	url := startServe(t, o.env, "--temporal", temporal)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/rows?view=limits", http.NoBody)
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	var message struct {
		Parts struct {
			Row struct {
				Waiting  int
				Arrivals float64
				Warnings []string
			} `json:"limit queue:anthropic"`
		}
	}
	row := &message.Parts.Row
	for lines := bufio.NewScanner(response.Body); row.Waiting == 0 && lines.Scan(); {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			must(t, json.Unmarshal([]byte(data), &message))
		}
	}
	if row.Arrivals != 500*60 || len(row.Warnings) != 1 {
		t.Errorf("got %+v; want 30,000 arrivals a minute, and a warning about old-worker", *row)
	}
}
