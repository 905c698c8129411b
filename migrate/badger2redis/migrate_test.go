package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/dgraph-io/badger/v4"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/redisstate"
)

// result is the result of one run of the command.
type result struct {
	code     int
	out, err string
}

func call(t testing.TB, url string, stdin io.Reader, args ...string) result {
	t.Helper()
	env := map[string]string{"REDIS_URL": url}
	var out, err bytes.Buffer
	code := run(t.Context(), args, func(name string) (string, bool) {
		v, ok := env[name]
		return v, ok
	}, stdin, &out, &err)
	return result{code, out.String(), err.String()}
}

// callJSON calls the command with --json.
func callJSON(t testing.TB, url string, args ...string) (result, *report) {
	t.Helper()
	got := call(t, url, nil, append([]string{"--json"}, args...)...)
	r := new(report)
	if err := json.Unmarshal([]byte(got.out), r); err != nil {
		t.Fatalf("%v: %+v", err, got)
	}
	return got, r
}

// configs returns a store as a worker of the Temporal namespace default has it.
func configs(t testing.TB, client redis.UniversalClient) *compozy.ConfigStore[json.RawMessage] {
	t.Helper()
	store, err := redisstate.NewStore(client, redisstate.Options{
		Namespace: "temporal-redis:default", Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return compozy.NewConfigStore(store, compozy.Options[json.RawMessage]{})
}

// checkMigrated checks that Redis has the entries of writeOldStore.
func checkMigrated(t testing.TB, client redis.UniversalClient) {
	t.Helper()
	store := configs(t, client)
	for id, want := range wantConfigs {
		got, err := store.Get(t.Context(), id)
		if err != nil {
			t.Error(err)
			continue
		}
		var a, b any
		if decode(*got, &a) != nil || decode([]byte(want), &b) != nil || fmt.Sprint(a) != fmt.Sprint(b) {
			t.Errorf("%s is %.200s; want %.200s", id, *got, want)
		}
	}
	for name, want := range wantMetadata {
		if got, err := store.GetMetadata(t.Context(), name); err != nil || string(got) != want {
			t.Errorf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
	for _, gone := range []string{"deleted", "expired"} {
		if _, err := store.Get(t.Context(), gone); !errors.Is(err, compozy.ErrNotFound) {
			t.Errorf("%s is there: %v", gone, err)
		}
	}
}

// decode keeps all digits.
func decode(text []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode(v)
}

func server(t testing.TB) (*miniredis.Miniredis, string, *redis.Client) {
	t.Helper()
	s := miniredis.RunT(t)
	client := redis.NewClient(&redis.Options{Addr: s.Addr()})
	t.Cleanup(func() { _ = client.Close() })
	return s, "redis://" + s.Addr(), client
}

// deadAddress reserves an address on which nothing listens, until the end of the test.
func deadAddress(t *testing.T) string {
	t.Helper()
	port, err := loopback.Port()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { loopback.Release(port) })
	return loopback.Address(port)
}

func TestMigrate_copies_configs_and_metadata(t *testing.T) {
	t.Parallel()
	dir := writeOldStore(t)
	before := readFiles(t, dir)
	text := writeBackup(t, writeOldStore(t))
	file := filepath.Join(t.TempDir(), "badger.bak")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		source string
		stdin  io.Reader
	}{
		"a directory":                {dir, nil},
		"a backup file":              {file, nil},
		"a backup on standard input": {"-", bytes.NewReader(text)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, url, client := server(t)
			got := call(t, url, c.stdin, "--verify", c.source)
			if got.code != 0 || !strings.Contains(got.out, "configs   3 copied, 0 skipped, 0 overwritten") ||
				!strings.Contains(got.out, "read back: 3 as in Badger, 0 different, 0 missing") ||
				!strings.Contains(got.out, "metadata  2 copied, 0 skipped, 0 overwritten") {
				t.Errorf("%+v", got)
			}
			checkMigrated(t, client)
			if c.source == dir && !maps.Equal(before, readFiles(t, dir)) {
				t.Error("the old store has changed")
			}
		})
	}
}

func TestMigrate_keeps_the_TTL_of_entries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openBadger(t, dir)
	write(t, db, "for ever", `{}`)
	write(t, db, "metadata:for ever", `{}`)
	if err := db.Update(func(txn *badger.Txn) error {
		return txn.SetEntry(badger.NewEntry([]byte("an hour"), []byte(`{}`)).WithTTL(time.Hour))
	}); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	s, url, _ := server(t)
	if got := call(t, url, nil, "--ttl", "48h", dir); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	const prefix = "temporal-redis:default:"
	for key, want := range map[string]time.Duration{
		prefix + "config:for%20ever": 48 * time.Hour, prefix + "metadata:for%20ever": 48 * time.Hour, prefix + "config:an%20hour": time.Hour,
	} {
		if got := s.TTL(key); got > want || got < want-time.Minute {
			t.Errorf("%s lives for %v; want %v", key, got, want)
		}
	}
}

func TestOnConflict_skips_overwrites_or_fails(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		code                       int
		copied, skipped, overwrote int
		newer                      string
	}{
		skip:      {0, 2, 1, 0, `{"id":"newer"}`},
		overwrite: {0, 2, 0, 1, wantConfigs[basic]},
		failing:   {exitFailed, -1, 0, 0, `{"id":"newer"}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := writeOldStore(t)
			_, url, client := server(t)
			newer, metadata := json.RawMessage(`{"id":"newer"}`), "parallel_metadata:"+parallel
			store := configs(t, client)
			if err := errors.Join(store.Save(t.Context(), basic, &newer), store.SaveMetadata(t.Context(), metadata, []byte("newer"))); err != nil {
				t.Fatal(err)
			}
			got, r := callJSON(t, url, "--on-conflict", name, dir)
			if got.code != c.code || c.copied >= 0 && (r.Configs.Copied != c.copied ||
				r.Configs.Skipped != c.skipped || r.Configs.Overwritten != c.overwrote ||
				r.Metadata.Skipped != c.skipped || r.Metadata.Overwritten != c.overwrote) {
				t.Errorf("%+v", got)
			}
			if name == failing && !strings.Contains(got.err, "an entry is in Redis already: ") {
				t.Errorf("it says %q", got.err)
			}
			now, err := store.Get(t.Context(), basic)
			if err != nil || len(*now) != len(c.newer) {
				t.Errorf("it is %s now, %v; want %s", *now, err, c.newer)
			}
		})
	}
}

func TestMigrate_copies_only_missing_entries_when_repeated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeMany(t, dir, 1000)
	_, url, client := server(t)
	if got := call(t, url, nil, dir); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	if err := client.Del(t.Context(), fmt.Sprintf("temporal-redis:default:config:%027d", 500)).Err(); err != nil {
		t.Fatal(err)
	}
	got, r := callJSON(t, url, "--verify", dir)
	if got.code != 0 || r.Configs.Copied != 1 || r.Configs.Skipped != 999 || r.Configs.Same != 1000 {
		t.Errorf("%+v", got)
	}
}

func TestDryRun_writes_nothing(t *testing.T) {
	t.Parallel()
	dir := writeOldStore(t)
	s, url, _ := server(t)
	got := call(t, url, nil, "--dry-run", dir)
	if got.code != 0 || len(s.Keys()) != 0 || !strings.Contains(got.out, "configs   3 to copy; 0 in Redis already") {
		t.Errorf("%+v, and Redis has %v", got, s.Keys())
	}
	if got := call(t, url, nil, dir); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	if got := call(t, url, nil, "--dry-run", dir); got.code != 0 ||
		!strings.Contains(got.out, "configs   0 to copy; 3 in Redis already, 0 of them with other content") {
		t.Errorf("%+v", got)
	}
}

func TestMigrate_reports_invalid_entries_and_copies_the_others(t *testing.T) {
	t.Parallel()
	dir := writeOldStore(t)
	db := openBadger(t, dir)
	bad := map[string]string{"no JSON": "secret text", "twice": `{"a":1,"a":2}`, "\xff": `{}`, "large": `"` + strings.Repeat("x", 1<<20) + `"`}
	bad["metadata:large"] = strings.Repeat("x", 1<<20+1)
	for key, value := range bad {
		write(t, db, key, value)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []string{"--verify", "--dry-run"} {
		_, url, client := server(t)
		got, r := callJSON(t, url, mode, dir)
		if got.code != exitFailed || r.Rejected != len(bad) || len(r.Rejections) != len(bad) || strings.Contains(got.out+got.err, "secret") {
			t.Errorf("%s: %+v", mode, got)
		}
		if mode == "--verify" {
			checkMigrated(t, client)
		}
	}
}

// The command names the entries that the damage has made unreadable, and copies the others.
func TestMigrate_reports_damaged_files(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		files   string
		damage  func([]byte) []byte
		message string
		copied  int
	}{
		"a flipped byte in a table":        {"*.sst", flip, "000001.sst", 0},
		"a flipped byte in a value log":    {"*.vlog", flip, errDamaged.Error(), 2},
		"a value log that was cut off":     {"*.vlog", func(b []byte) []byte { return b[:len(b)/2] }, errDamaged.Error(), 2},
		"a value log that has disappeared": {"*.vlog", nil, errDamaged.Error(), 2},
		"a table that was cut off":         {"*.sst", func(b []byte) []byte { return b[:len(b)/2] }, "", 0},
		"a manifest that was cut off":      {"MANIFEST", func(b []byte) []byte { return b[:len(b)-3] }, "was cut off; restore the directory from a copy\n", 0},
		"a table that has disappeared":     {"*.sst", nil, "file does not exist for table", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := writeOldStore(t)
			files, err := filepath.Glob(filepath.Join(dir, c.files))
			if err != nil || len(files) == 0 {
				t.Fatalf("there is no file %s: %v", c.files, err)
			}
			for _, file := range files {
				text, err := os.ReadFile(file)
				if err == nil && c.damage != nil {
					err = os.WriteFile(file, c.damage(text), 0o600)
				} else if err == nil {
					err = os.Remove(file)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			before := readFiles(t, dir)
			_, url, _ := server(t)
			got := call(t, url, nil, dir)
			if !maps.Equal(before, readFiles(t, dir)) {
				t.Error("the old store has changed")
			}
			if got.code != exitFailed || !strings.Contains(got.out+got.err, c.message) {
				t.Errorf("want %q: %+v", c.message, got)
			}
			if c.copied > 0 && !strings.Contains(got.out, fmt.Sprintf("configs   %d copied", c.copied)) {
				t.Errorf("want %d copied: %+v", c.copied, got)
			}
		})
	}
}

// Badger would delete such a table. The name of the directory must not count as a pattern.
func TestMigrate_keeps_a_table_that_the_manifest_does_not_list(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "task_configs [copy]")
	if err := os.CopyFS(dir, os.DirFS(writeOldStore(t))); err != nil {
		t.Fatal(err)
	}
	table := readFiles(t, dir)["000001.sst"]
	if err := os.WriteFile(filepath.Join(dir, "000099.sst"), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	before := readFiles(t, dir)
	_, url, _ := server(t)
	got := call(t, url, nil, dir)
	if got.code != exitFailed || !strings.Contains(got.err, "000099.sst is not in the store's MANIFEST") {
		t.Errorf("got %+v; want a refusal that names the table", got)
	}
	if !maps.Equal(before, readFiles(t, dir)) {
		t.Error("the old store has changed")
	}
}

// flip changes a byte in the middle.
func flip(text []byte) []byte {
	text[len(text)/2] ^= 0xff
	return text
}

// The command can read the store after Badger has opened and closed it.
func TestMigrate_refuses_a_store_that_was_not_closed(t *testing.T) {
	t.Parallel()
	killed := t.TempDir()
	open := openBadger(t, killed)
	defer func() { _ = open.Close() }()
	write(t, open, basic, `{}`)
	dir := filepath.Join(t.TempDir(), "copy") // its files as they are at this moment
	if err := os.CopyFS(dir, os.DirFS(killed)); err != nil {
		t.Fatal(err)
	}
	before := readFiles(t, dir)
	_, url, _ := server(t)
	if got := call(t, url, nil, dir); got.code != exitFailed || !strings.Contains(got.err, "was not closed cleanly") ||
		!maps.Equal(before, readFiles(t, dir)) {
		t.Errorf("%+v", got)
	}
	if err := openBadger(t, dir).Close(); err != nil { // as the old worker, or badger backup
		t.Fatal(err)
	}
	if got, r := callJSON(t, url, dir); got.code != 0 || r.Configs.Copied != 1 {
		t.Errorf("%+v", got)
	}
}

func TestErrors_name_the_remedy(t *testing.T) {
	t.Parallel()
	_, url, _ := server(t)
	inUse := t.TempDir()
	open := openBadger(t, inUse)
	t.Cleanup(func() { _ = open.Close() })
	text := writeBackup(t, writeOldStore(t))
	for name, c := range map[string]struct {
		url     string
		stdin   string
		args    []string
		code    int
		message string
	}{
		"in use":              {url, "", []string{inUse}, exitFailed, "is in use; stop the worker"},
		"no store":            {url, "", []string{t.TempDir()}, exitFailed, "is no Badger store"},
		"not there":           {url, "", []string{"/nowhere/at/all"}, exitFailed, "no such file"},
		"a backup cut off":    {url, string(text[:len(text)-3]), []string{"-"}, exitFailed, "it was cut off"},
		"an empty backup":     {url, "", []string{"-"}, exitFailed, "the backup is empty"},
		"no backup":           {url, "SQLite format 3, and more", []string{"-"}, exitFailed, "this is no Badger backup"},
		"no Redis":            {"", "", []string{inUse}, exitFailed, "set REDIS_URL"},
		"an embedded Redis":   {"embedded://", "", []string{inUse}, exitFailed, "set REDIS_URL to the workers' Redis server"},
		"Redis is not there":  {"redis://" + deadAddress(t), "", []string{inUse}, exitFailed, "Redis"},
		"no source":           {url, "", nil, exitUsage, "want one source"},
		"a flag behind":       {url, "", []string{inUse, "--verify"}, exitUsage, "write --verify before the source"},
		"an unknown conflict": {url, "", []string{"--on-conflict", "ask", inUse}, exitUsage, "use skip, overwrite or fail"},
		"a short ttl":         {url, "", []string{"--ttl", "1us", inUse}, exitUsage, "use whole milliseconds"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := call(t, c.url, strings.NewReader(c.stdin), c.args...)
			if got.code != c.code || !strings.Contains(got.err, c.message) {
				t.Errorf("want %d and %q: %+v", c.code, c.message, got)
			}
		})
	}
}
