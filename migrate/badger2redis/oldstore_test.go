package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// Keys of the old store: task execution ids.
const (
	basic     = "2uTfJq8kSxJcK3pMZ0yV7dWnR1a" // a KSUID
	parallel  = "2uTfJqB9w0bYvXQ5eLhG6tRzN4c"
	unusualID = "ručně/nastavený id: 1"
)

// wantConfigs has the configs that Redis must have after the migration, by task execution id.
var wantConfigs = map[string]string{
	basic: `{"id":"summarize","type":"basic","with":{"big":123456789012345678901234567890,"exact":0.10,` +
		`"html":"<b>&amp;</b>","text":"žluťoučký kůň 🦆"}}`,
	parallel: `{"id":"all","type":"parallel","strategy":"wait_all","tasks":[{"id":"a"},{"id":"b"}],` +
		`"config":"` + strings.Repeat("fifty kilobytes ", 3200) + `"}`,
	unusualID: `{}`,
}

// wantMetadata has the metadata that Redis must have after the migration, by name.
var wantMetadata = map[string]string{
	"parallel_metadata:" + parallel:   `{"parent_state_id": "x", "child_configs": [], "strategy": "wait_all", "max_workers": 4}`,
	"collection_metadata:" + parallel: "not\x00JSON, byte for byte",
}

// writeOldStore writes a store with all kinds of entries, closes it, and returns its directory.
func writeOldStore(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "task_configs")
	db := openBadger(t, dir)
	write(t, db, basic, `{"id":"an earlier version"}`)
	write(t, db, "deleted", `{}`)
	for id, config := range wantConfigs {
		write(t, db, id, config)
	}
	for name, data := range wantMetadata {
		write(t, db, "metadata:"+name, data)
	}
	must(t, db.Update(func(txn *badger.Txn) error { return txn.Delete([]byte("deleted")) }))
	writeWithTTL(t, db, "expired", -time.Hour)
	must(t, db.Close())
	return dir
}

// openBadger opens a store as Compozy does, but with small logs.
func openBadger(t testing.TB, dir string) *badger.DB {
	t.Helper()
	db, err := badger.Open(badger.DefaultOptions(dir).WithSyncWrites(true).WithLogger(nil).
		WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).WithValueLogFileSize(4 << 20))
	must(t, err)
	return db
}

func write(t testing.TB, db *badger.DB, key, value string) {
	t.Helper()
	must(t, db.Update(func(txn *badger.Txn) error { return txn.Set([]byte(key), []byte(value)) }))
}

// writeWithTTL writes an empty config that expires.
func writeWithTTL(t testing.TB, db *badger.DB, key string, ttl time.Duration) {
	t.Helper()
	entry := badger.NewEntry([]byte(key), []byte(`{}`)).WithTTL(ttl)
	must(t, db.Update(func(txn *badger.Txn) error { return txn.SetEntry(entry) }))
}

// writeMany writes a store with n small configs, whose ids are numbers, and returns its directory.
func writeMany(t testing.TB, n int) string {
	t.Helper()
	dir := t.TempDir()
	db := openBadger(t, dir)
	batch := db.NewWriteBatch()
	for i := range n {
		must(t, batch.Set([]byte(numberedID(i)), fmt.Appendf(nil, `{"id":"task-%d","type":"basic"}`, i)))
	}
	must(t, batch.Flush())
	must(t, db.Close())
	return dir
}

// numberedID returns an id with the length of a KSUID.
func numberedID(n int) string { return fmt.Sprintf("%027d", n) }

// writeBackup returns the output of `badger backup` for a store.
func writeBackup(t testing.TB, dir string) []byte {
	t.Helper()
	db := openBadger(t, dir)
	defer func() { _ = db.Close() }()
	var out bytes.Buffer
	if _, err := db.Backup(&out, 0); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// readFiles returns the files of a directory by name.
func readFiles(t testing.TB, dir string) map[string]string {
	t.Helper()
	files, err := os.ReadDir(dir)
	must(t, err)
	all := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		must(t, err)
		all[file.Name()] = string(text)
	}
	return all
}

// wantUnchanged fails the test unless a directory has the files that readFiles has returned before.
func wantUnchanged(t testing.TB, dir string, before map[string]string) {
	t.Helper()
	if !maps.Equal(before, readFiles(t, dir)) {
		t.Error("the old store has changed")
	}
}

// writeFile writes a file into a new directory, and returns its path.
func writeFile(t testing.TB, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}
