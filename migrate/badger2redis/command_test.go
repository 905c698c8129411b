package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/redisstate"
)

// defaultNamespace is the key prefix of workers in the Temporal namespace default.
const defaultNamespace = "temporal-redis:default"

// testRedis is the Redis into which a test migrates.
type testRedis struct {
	t      *testing.T
	url    string
	client redis.UniversalClient
	env    variables // of the command, in addition to REDIS_URL
}

type variables = map[string]string

func (r testRedis) with(env variables) testRedis {
	r.env = env
	return r
}

// startEmbedded starts a Redis inside the process.
func startEmbedded(t *testing.T) (testRedis, *miniredis.Miniredis) {
	t.Helper()
	server := miniredis.RunT(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	t.Cleanup(func() { _ = client.Close() })
	return testRedis{t: t, url: "redis://" + server.Addr(), client: client}, server
}

// migrate runs the command.
func (r testRedis) migrate(args ...string) result { return r.migrateWithInput(nil, args...) }

func (r testRedis) migrateWithInput(stdin io.Reader, args ...string) result {
	var stdout, stderr strings.Builder
	env := func(name string) (string, bool) {
		if name != "REDIS_URL" {
			value, found := r.env[name]
			return value, found
		}
		return r.url, true
	}
	c := command{env: env, stdin: stdin, stdout: &stdout, stderr: &stderr}
	code := c.run(r.t.Context(), args)
	return result{t: r.t, code: code, stdout: stdout.String(), stderr: stderr.String()}
}

// store returns the configs as a worker sees them.
func (r testRedis) store() *compozy.ConfigStore[json.RawMessage] {
	r.t.Helper()
	options := redisstate.Options{Namespace: defaultNamespace, Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler)}
	store, err := redisstate.NewStore(r.client, options)
	must(r.t, err)
	r.t.Cleanup(func() { _ = store.Close() })
	return compozy.NewConfigStore(store, compozy.Options[json.RawMessage]{})
}

// wantOldStore fails the test unless Redis has the entries of writeOldStore.
func (r testRedis) wantOldStore() {
	t := r.t
	t.Helper()
	for id, want := range wantConfigs {
		r.wantConfig(id, want)
	}
	store := r.store()
	for name, want := range wantMetadata {
		got, err := store.GetMetadata(t.Context(), name)
		if err != nil || string(got) != want {
			t.Errorf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
	for _, id := range []string{"deleted", "expired"} {
		_, err := store.Get(t.Context(), id)
		if !errors.Is(err, compozy.ErrNotFound) {
			t.Errorf("%s: got %v; want ErrNotFound", id, err)
		}
	}
}

// wantConfig fails the test unless a config is the given JSON, with its members in any order.
func (r testRedis) wantConfig(id, want string) {
	t := r.t
	t.Helper()
	got, err := r.store().Get(t.Context(), id)
	must(t, err)
	if !reflect.DeepEqual(decode(t, *got), decode(t, []byte(want))) {
		t.Errorf("%s is %.200s; want %.200s", id, *got, want)
	}
}

// decode decodes JSON, and keeps all digits of its numbers.
func decode(t *testing.T, text []byte) (value any) {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	must(t, decoder.Decode(&value))
	return value
}

// result is the result of one run of the command.
type result struct {
	t              *testing.T
	code           int
	stdout, stderr string
}

func (r result) output() string { return r.stdout + r.stderr }

// wantCode ends the test unless the command had this exit code.
func (r result) wantCode(want int) {
	r.t.Helper()
	if r.code != want {
		r.t.Fatalf("got the exit code %d; want %d\n%s", r.code, want, r.output())
	}
}

func (r result) wantStdout(text string) {
	r.t.Helper()
	wantText(r.t, r.stdout, text)
}

func (r result) wantStderr(text string) {
	r.t.Helper()
	wantText(r.t, r.stderr, text)
}

// report returns the report of a run with --json.
func (r result) report() *report {
	r.t.Helper()
	decoded := new(report)
	if err := json.Unmarshal([]byte(r.stdout), decoded); err != nil {
		r.t.Fatalf("%v; want a report in JSON\n%s", err, r.output())
	}
	return decoded
}

func wantText(t *testing.T, output, text string) {
	t.Helper()
	if !strings.Contains(output, text) {
		t.Errorf("want %q in\n%s", text, output)
	}
}

func wantCounts(t *testing.T, kind string, got, want counts) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v; want %+v", kind, got, want)
	}
}

var must = testinfra.Must
