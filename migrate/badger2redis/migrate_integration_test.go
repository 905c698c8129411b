//go:build integration

package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// runAsCommand is the variable that makes the test binary run the command.
const runAsCommand = "BADGER2REDIS"

func TestMain(m *testing.M) {
	if os.Getenv(runAsCommand) != "" {
		main()
	}
	os.Exit(m.Run())
}

// The store is written with the Badger version that Compozy used.
func TestMigrate_reads_stores_of_the_Badger_version_of_Compozy(t *testing.T) {
	t.Parallel()
	entries := map[string]string{}
	maps.Copy(entries, wantConfigs)
	for name, data := range wantMetadata {
		entries[metadataPrefix+name] = data
	}
	in, err := json.Marshal(entries)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	old := exec.CommandContext(t.Context(), "go", "run", "./internal/oldstore", dir)
	old.Dir, old.Stdin = "../../bench", bytes.NewReader(in)
	if out, err := old.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	redis := redistest.Start(t)
	if got := call(t, redis.URL(), nil, "--verify", dir); got.code != 0 {
		t.Errorf("%+v", got)
	}
	checkMigrated(t, redis.Client(t))
}

// The test kills the command ten times, each time at a later entry.
func TestMigrate_can_be_repeated_after_a_kill(t *testing.T) {
	t.Parallel()
	const entries = 50_000
	dir := t.TempDir()
	writeMany(t, dir, entries)
	redis := redistest.Start(t)
	client := redis.Client(t)
	random := rand.New(rand.NewPCG(seed.Get(), 0))
	for kills := range 10 {
		command := exec.CommandContext(t.Context(), os.Args[0], dir)
		command.Env = append(os.Environ(), runAsCommand+"=1", "REDIS_URL="+redis.URL())
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- command.Wait() }()
		at := int64(kills*entries/10 + random.IntN(entries/10))
		for client.DBSize(t.Context()).Val() < at && len(ended) == 0 {
			<-time.After(time.Millisecond)
		}
		_ = command.Process.Kill()
		<-ended
		t.Logf("killed at %d of %d", client.DBSize(t.Context()).Val(), entries)
	}
	got, r := callJSON(t, redis.URL(), "--verify", dir)
	if got.code != 0 || r.Configs.Same != entries || r.Configs.Skipped == 0 || client.DBSize(t.Context()).Val() != entries {
		t.Errorf("%+v; Redis has %d keys", got, client.DBSize(t.Context()).Val())
	}
}

func TestMigrate_can_be_repeated_after_an_outage_of_Redis(t *testing.T) {
	t.Parallel()
	const entries = 50_000
	dir := t.TempDir()
	writeMany(t, dir, entries)
	for name, c := range map[string]struct {
		fail, mend func(t *testing.T, redis *redistest.Server)
		message    string
	}{
		"out of memory": {
			func(t *testing.T, redis *redistest.Server) { configure(t, redis, "maxmemory", "4mb") },
			func(t *testing.T, redis *redistest.Server) { configure(t, redis, "maxmemory", "0") },
			"memory",
		},
		"restarted": {
			func(t *testing.T, redis *redistest.Server) {
				go func() {
					for redis.Client(t).DBSize(t.Context()).Val() < entries/10 {
						<-time.After(time.Millisecond)
					}
					redis.Kill()
				}()
			},
			func(t *testing.T, redis *redistest.Server) {
				if err := redis.Restart(t.Context()); err != nil {
					t.Fatal(err)
				}
			},
			"Redis",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis := redistest.Start(t, redistest.WithPersistence())
			c.fail(t, redis)
			got := call(t, redis.URL(), nil, dir)
			if got.code != exitFailed || !strings.Contains(got.err, c.message) || !strings.Contains(got.err, "run it again") {
				t.Errorf("want %q: %+v", c.message, got)
			}
			c.mend(t, redis)
			if got, r := callJSON(t, redis.URL(), "--verify", dir); got.code != 0 || r.Configs.Same != entries {
				t.Errorf("%+v", got)
			}
		})
	}
}

func configure(t *testing.T, redis *redistest.Server, name, value string) {
	t.Helper()
	if err := redis.Client(t).ConfigSet(t.Context(), name, value).Err(); err != nil {
		t.Fatal(err)
	}
}
