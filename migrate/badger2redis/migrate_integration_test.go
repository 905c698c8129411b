//go:build integration

package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// runAsCommand is the variable that makes the test binary run the command.
const runAsCommand = "BADGER2REDIS"

func TestMain(m *testing.M) {
	if os.Getenv(runAsCommand) != "" {
		main()
	}
	// Badger leaves these goroutines when it fails to open a store. A store that is left open has others too.
	os.Exit(leak.Check(m.Run,
		"github.com/dgraph-io/badger/v4.(*DB).monitorCache",
		"github.com/dgraph-io/badger/v4.(*DB).updateSize",
		"github.com/dgraph-io/badger/v4/y.(*WaterMark).process",
		"github.com/dgraph-io/ristretto/v2/z.(*AllocatorPool).freeupAllocators",
	))
}

// startServer starts a redis-server.
func startServer(t *testing.T, opts ...redistest.Option) (testRedis, *redistest.Server) {
	t.Helper()
	server := redistest.Start(t, opts...)
	return testRedis{t: t, url: server.URL(), client: server.Client(t)}, server
}

// keys returns the number of keys, or 0 if Redis does not respond.
func (r testRedis) keys() int { return int(r.client.DBSize(r.t.Context()).Val()) }

// awaitKeys returns when Redis has n keys, or when stop closes.
func (r testRedis) awaitKeys(n int, stop <-chan struct{}) {
	for r.keys() < n {
		select {
		case <-time.After(time.Millisecond):
		case <-stop:
			return
		}
	}
}

// A program in the module bench writes the store, because that module has the Badger version that Compozy used.
func TestMigrate_reads_stores_of_the_Badger_version_of_Compozy(t *testing.T) {
	t.Parallel()
	entries := maps.Clone(wantConfigs)
	for name, data := range wantMetadata {
		entries[metadataPrefix+name] = data
	}
	input, err := json.Marshal(entries)
	must(t, err)
	dir := t.TempDir()
	writer := exec.CommandContext(t.Context(), "go", "run", "./internal/oldstore", dir)
	writer.Dir = "../../bench"
	writer.Env = append(writer.Environ(), "GOWORK=off") // a workspace would select the newer Badger of this module
	writer.Stdin = bytes.NewReader(input)
	if out, err := writer.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	redis, _ := startServer(t)
	redis.migrate("--verify", dir).wantCode(exitOK)
	redis.wantOldStore()
}

// manyEntries take long enough that a test can interrupt their migration.
const manyEntries = 50_000

// The test kills the command once in each tenth of the entries.
func TestMigrate_can_be_repeated_after_a_kill(t *testing.T) {
	t.Parallel()
	dir := writeMany(t, manyEntries)
	redis, _ := startServer(t)
	random := rand.New(rand.NewPCG(seed.Get(), 0))
	const tenth = manyEntries / 10
	for round := range 10 {
		redis.migrateAndKill(dir, round*tenth+random.IntN(tenth))
		t.Logf("killed at %d of %d", redis.keys(), manyEntries)
	}

	got := redis.migrate("--json", "--verify", dir)
	got.wantCode(exitOK)
	configs := got.report().Configs
	if configs.Same != manyEntries || configs.Skipped == 0 {
		t.Errorf("got %+v; want %d that are the same, and some skipped", configs, manyEntries)
	}
	if keys := redis.keys(); keys != manyEntries {
		t.Errorf("got %d keys; want %d", keys, manyEntries)
	}
}

// migrateAndKill runs the command as a process, and kills it when Redis has the given number of keys.
func (r testRedis) migrateAndKill(dir string, keys int) {
	r.t.Helper()
	process := exec.CommandContext(r.t.Context(), os.Args[0], dir)
	process.Env = append(os.Environ(), runAsCommand+"=1", "REDIS_URL="+r.url)
	must(r.t, process.Start())
	ended := make(chan struct{})
	go func() {
		_ = process.Wait()
		close(ended)
	}()

	r.awaitKeys(keys, ended)
	_ = process.Process.Kill() // it may have ended
	<-ended
}

func TestMigrate_can_be_repeated_after_an_outage_of_Redis(t *testing.T) {
	t.Parallel()
	dir := writeMany(t, manyEntries)
	for name, test := range map[string]struct {
		fault   func(testRedis, *redistest.Server) (end func())
		message string
	}{
		"out of memory": {fault: limitMemory, message: "OOM"},
		"restarted":     {fault: killAfterATenth, message: "Redis"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis, server := startServer(t, redistest.WithPersistence())
			endFault := test.fault(redis, server)
			failed := redis.migrate(dir)
			failed.wantCode(exitFailed)
			failed.wantStderr(test.message)
			failed.wantStderr("run it again")

			endFault()
			repeated := redis.migrate("--json", "--verify", dir)
			repeated.wantCode(exitOK)
			if same := repeated.report().Configs.Same; same != manyEntries {
				t.Errorf("got %d identical configs; want %d", same, manyEntries)
			}
		})
	}
}

// limitMemory sets a limit that the command cannot see.
func limitMemory(r testRedis, _ *redistest.Server) (end func()) {
	r.denyInfo()
	setLimit := func(limit string) { must(r.t, r.client.ConfigSet(r.t.Context(), "maxmemory", limit).Err()) }
	setLimit("4mb")
	return func() { setLimit("0") }
}

func killAfterATenth(r testRedis, server *redistest.Server) (end func()) {
	go func() {
		r.awaitKeys(manyEntries/10, r.t.Context().Done())
		server.Kill()
	}()
	return func() { server.MustRestart(r.t) }
}
