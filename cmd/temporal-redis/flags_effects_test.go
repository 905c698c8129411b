package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/notifier"
)

// requiredArgs are the arguments without which a command does not run in a test.
var requiredArgs = map[string]string{
	"watch": "a", "serve": "--listen 127.0.0.1:0", "config": "--workflow a", "locks release": "a --yes", "erase": "a/",
	"limits set": "a 1", "limits pause": "a", "limits resume": "a", "limits reset": "a",
}

// commandsWith returns a command line for each command that has a flag, so that a new command is tested too.
func commandsWith(t *testing.T, flag string) (lines []string) {
	t.Helper()
	var visit func(*cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, command := range parent.Commands() {
			if name := strings.TrimPrefix(command.CommandPath(), "temporal-redis "); command.Flag(flag) != nil {
				lines = append(lines, name+" "+requiredArgs[name])
			}
			visit(command)
		}
	}
	visit(rootCommand(cli.Streams{Out: io.Discard, Err: io.Discard}, clitest.LookupIn(nil)))
	if len(lines) == 0 {
		t.Fatalf("no command has --%s", flag)
	}
	return lines
}

// startCLI runs a command until it exits or the test ends.
func startCLI(t *testing.T, env map[string]string, line string) (hasExited func() bool) {
	t.Helper()
	running, exit := context.WithCancel(context.Background())
	go func() {
		defer exit()
		run(t.Context(), strings.Fields(line), cli.Streams{Out: io.Discard, Err: io.Discard}, clitest.LookupIn(env))
	}()
	t.Cleanup(func() { <-running.Done() })
	return func() bool { return running.Err() != nil }
}

// startRecordingRedis returns the URL of a new Redis, and the requests that it gets.
func startRecordingRedis(t *testing.T) (url string, requests *telemetrytest.Log) {
	t.Helper()
	redis, requests := miniredis.RunT(t), new(telemetrytest.Log)
	redis.Server().SetPreHook(func(_ *server.Peer, command string, args ...string) (hasReplied bool) {
		fmt.Fprintf(requests, "%s %.100s\n", command, args)
		return false
	})
	return "redis://" + redis.Addr(), requests
}

// startEmptyTemporal returns the address of a server that implements no request.
func startEmptyTemporal(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testinfra.Must(t, err)
	empty := grpc.NewServer()
	go func() { _ = empty.Serve(listener) }()
	t.Cleanup(empty.Stop)
	return listener.Addr().String()
}

func TestEach_command_uses_the_Redis_and_the_keys_that_it_is_given(t *testing.T) {
	t.Parallel()
	common := map[string]string{
		"TEMPORAL_ADDRESS":     startEmptyTemporal(t),
		"TEMPORAL_CONFIG_FILE": clitest.ConfigFile(t, "[profile.cloud]\nnamespace = \"shop\"\n"),
	}
	for name, test := range map[string]struct {
		flag string // selects the commands
		args string
		env  map[string]string
	}{
		"--namespace":          {flag: "namespace", args: "--namespace temporal-redis:shop"},
		"--temporal-namespace": {flag: "temporal-namespace", args: "--temporal-namespace shop"},
		"--temporal-profile":   {flag: "temporal-profile", args: "--temporal-profile cloud"},
		"REDIS_NAMESPACE":      {flag: "redis", env: map[string]string{"REDIS_NAMESPACE": "temporal-redis:shop"}},
		"TEMPORAL_NAMESPACE":   {flag: "temporal", args: "--temporal env", env: map[string]string{"TEMPORAL_NAMESPACE": "shop"}},
		"TEMPORAL_PROFILE":     {flag: "temporal", args: "--temporal env", env: map[string]string{"TEMPORAL_PROFILE": "cloud"}},
	} {
		env := maps.Clone(common)
		maps.Copy(env, test.env)
		for _, command := range commandsWith(t, test.flag) {
			t.Run(name+"/"+command, func(t *testing.T) {
				t.Parallel()
				url, requests := startRecordingRedis(t)
				hasExited := startCLI(t, env, command+" --redis "+url+" "+test.args)
				neverExits := strings.HasPrefix(command, "watch") || strings.HasPrefix(command, "serve")
				testinfra.Eventually(t, "the command has used its keys", func() bool {
					return hasExited() || (neverExits && strings.Contains(requests.String(), "temporal-redis:"))
				})
				if got := requests.String(); !strings.Contains(got, "temporal-redis:shop:") || strings.Contains(got, "temporal-redis:default") {
					t.Errorf("want only keys of the namespace shop; got:\n%s", got)
				}
			})
		}
	}
}

func TestEach_command_gives_up_after_its_timeout(t *testing.T) {
	t.Parallel()
	isServe := func(command string) bool { return strings.HasPrefix(command, "serve") } // it keeps running without Redis
	for _, command := range slices.DeleteFunc(commandsWith(t, "timeout"), isServe) {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			p := newEventPublisher(t)
			p.publish("a", "r", ends(notifier.StatusSuccess))
			slow := faultproxy.Start(t, p.server.Addr())
			slow.Delay(100 * time.Millisecond)
			code, out, errs := runCLI(t, nil, strings.Fields(command+" --timeout 1ms --redis redis://"+slow.Addr())...)
			if code != exitFailed || !regexp.MustCompile("--timeout|deadline|unavailable").MatchString(out+errs) {
				t.Errorf("got exit code %d and %q; want a timeout", code, out+errs)
			}
		})
	}
}

func TestServe_gives_up_a_shutdown_after_its_timeout(t *testing.T) {
	t.Parallel()
	url, stop := startStoppableServe(t, newEventPublisher(t).env(), "--timeout", "1ms")
	silent, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(url, "http://"))
	testinfra.Must(t, err)
	defer silent.Close()
	get(t, url, func(*http.Request) {}) // the server accepts connections in order

	// With the default timeout, the shutdown would outlast the connection, and succeed.
	defer time.AfterFunc(2*time.Second, func() { _ = silent.Close() }).Stop()
	if code := stop(); code == exitOK {
		t.Error("got exit code 0; want a failure, because a connection is still open")
	}
}

func TestEach_change_of_a_limit_takes_a_kind_and_prints_JSON(t *testing.T) {
	t.Parallel()
	for _, command := range commandsWith(t, "kind") {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
			queueLimit := func() string {
				_, out, _ := runCLI(t, env, "limits", "--json")
				var listed []limitLine
				testinfra.Must(t, json.Unmarshal([]byte(out), &listed))
				for _, l := range listed {
					if l.Kind == "queue" {
						return fmt.Sprintf("override: %t, pause: %t", l.Override != nil, l.Pause != nil)
					}
				}
				return "not listed"
			}
			if isUndo := strings.HasPrefix(command, "limits re"); isUndo {
				runCLI(t, env, "limits", "pause", "a")
			}
			before := queueLimit()
			if code, out, errs := runCLI(t, env, strings.Fields(command+" --kind limit --json")...); code != exitOK || !json.Valid([]byte(out)) {
				t.Errorf("got exit code %d, output %q, errors %q; want JSON", code, out, errs)
			}
			if after := queueLimit(); after != before {
				t.Errorf("the task queue of that name has changed from %q to %q", before, after)
			}
		})
	}
}

func TestFlags_change_the_output(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"config --workflow a --json":                  `^\[\]`,
		"limits set a 1 --for 1h --json":              `"until": ?"`,
		"limits pause a --for 1h --json":              `"until": ?"`,
		"limits set a --tokens-per-minute 777 --json": `"value": ?777`,
		"locks release held --yes --json":             `(?s)^\[.*"held"`,
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			env := map[string]string{"REDIS_URL": "redis://" + miniredis.RunT(t).Addr()}
			plugin, err := (&cli.Connection{TemporalNamespace: "default"}).NewPlugin(clitest.LookupIn(env), slog.New(slog.DiscardHandler))
			testinfra.Must(t, err)
			defer plugin.Close(t.Context())
			manager, err := plugin.Locks(t.Context())
			testinfra.Must(t, err)
			_, err = manager.Acquire(t.Context(), "held")
			testinfra.Must(t, err)
			if _, out, errs := runCLI(t, env, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(out) {
				t.Errorf("got the output %q, errors %q; want %s", out, errs, want)
			}
		})
	}
}

func TestDoctor_publishes_with_the_channel_prefix(t *testing.T) {
	t.Parallel()
	url, requests := startRecordingRedis(t)
	runCLI(t, nil, "doctor", "--redis", url, "--channel-prefix", "live.")
	for _, want := range []string{"SUBSCRIBE [live.", "PUBLISH [live."} {
		if !strings.Contains(requests.String(), want) {
			t.Errorf("want %q; got:\n%s", want, requests)
		}
	}
}

// openStream requests the events of the workflow "a". The stream stays open until the test ends.
func openStream(t *testing.T, url string) (status int) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/workflows/a/events", http.NoBody)
	testinfra.Must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testinfra.Must(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return response.StatusCode
}

func TestServe_passes_its_flags_to_the_web_UI(t *testing.T) {
	t.Parallel()
	port, err := loopback.Port()
	testinfra.Must(t, err)
	t.Cleanup(func() { loopback.Release(port) })
	url := startServe(t, newEventPublisher(t).env(), "--listen", loopback.Address(port),
		"--temporal-ui", "https://temporal.test", "--temporal-namespace", "bakery", "--streams-per-client", "1")
	if want := "http://" + loopback.Address(port); url != want {
		t.Errorf("it listens at %s; want %s", url, want)
	}
	if _, page := get(t, url, func(*http.Request) {}); !strings.Contains(page, "temporal.test") || !strings.Contains(page, "bakery") {
		t.Errorf("got %q; want Temporal's UI and namespace", page)
	}
	for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		if got := openStream(t, url); got != want {
			t.Errorf("got the status %d for a stream; want %d", got, want)
		}
	}
}
