package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

func TestMigrate_copies_configs_and_metadata(t *testing.T) {
	t.Parallel()
	dir := writeOldStore(t)
	before := readFiles(t, dir)
	backup := writeBackup(t, writeOldStore(t))
	backupFile := filepath.Join(t.TempDir(), "badger.bak")
	must(t, os.WriteFile(backupFile, backup, 0o600))

	for name, test := range map[string]struct {
		source string
		stdin  io.Reader
	}{
		"a directory":                {source: dir},
		"a backup file":              {source: backupFile},
		"a backup on standard input": {source: "-", stdin: bytes.NewReader(backup)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis, _ := startEmbedded(t)
			got := redis.migrateWithInput(test.stdin, "--verify", test.source)
			got.wantCode(exitOK)
			got.wantStdout("configs   3 copied, 0 skipped, 0 overwritten")
			got.wantStdout("read back: 3 identical, 0 different, 0 missing")
			got.wantStdout("metadata  2 copied, 0 skipped, 0 overwritten")
			redis.wantOldStore()
			wantUnchanged(t, dir, before)
		})
	}
}

func TestMigrate_keeps_the_TTL_of_entries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openBadger(t, dir)
	write(t, db, "for ever", `{}`)
	write(t, db, "metadata:for ever", `{}`)
	writeWithTTL(t, db, "an hour", time.Hour)
	writeWithTTL(t, db, "metadata:an hour", time.Hour)
	must(t, db.Close())

	for onConflict, existing := range map[string][]string{onConflictSkip: nil, onConflictOverwrite: {"for ever", "an hour"}} {
		redis, server := startEmbedded(t)
		store := redis.store()
		for _, id := range existing {
			must(t, store.Save(t.Context(), id, new(json.RawMessage(newerConfig))))
			must(t, store.SaveMetadata(t.Context(), id, []byte("newer")))
		}
		redis.migrate("--ttl", "48h", "--on-conflict", onConflict, dir).wantCode(exitOK)
		for key, want := range map[string]time.Duration{
			"config:for%20ever":   48 * time.Hour,
			"metadata:for%20ever": 48 * time.Hour,
			"metadata:an%20hour":  time.Hour,
			"config:an%20hour":    time.Hour,
		} {
			got := server.TTL(defaultNamespace + ":" + key)
			if got > want || got < want-time.Minute {
				t.Errorf("%s: %s has TTL %v; want %v", onConflict, key, got, want)
			}
		}
	}
}

const newerConfig = `{"id":"newer"}`

// startWithNewerEntries starts a Redis in which a new worker has saved one config and one metadata of the old store.
func startWithNewerEntries(t *testing.T) testRedis {
	t.Helper()
	redis, _ := startEmbedded(t)
	config := json.RawMessage(newerConfig)
	store := redis.store()
	must(t, store.Save(t.Context(), basic, &config))
	must(t, store.SaveMetadata(t.Context(), "parallel_metadata:"+parallel, []byte("newer")))
	return redis
}

func TestOnConflict_skips_or_overwrites(t *testing.T) {
	t.Parallel()
	for onConflict, want := range map[string]struct {
		configs, metadata counts
		basic             string
	}{
		onConflictSkip:      {configs: counts{Copied: 2, Skipped: 1}, metadata: counts{Copied: 1, Skipped: 1}, basic: newerConfig},
		onConflictOverwrite: {configs: counts{Copied: 2, Overwritten: 1}, metadata: counts{Copied: 1, Overwritten: 1}, basic: wantConfigs[basic]},
	} {
		t.Run(onConflict, func(t *testing.T) {
			t.Parallel()
			redis := startWithNewerEntries(t)
			got := redis.migrate("--json", "--on-conflict", onConflict, writeOldStore(t))
			got.wantCode(exitOK)
			wantCounts(t, "configs", got.report().Configs, want.configs)
			wantCounts(t, "metadata", got.report().Metadata, want.metadata)
			redis.wantConfig(basic, want.basic)
		})
	}
}

func TestOnConflict_overwrites_each_entry(t *testing.T) {
	t.Parallel()
	redis := startWithNewerEntries(t)
	store := redis.store()
	for id := range wantConfigs {
		must(t, store.Save(t.Context(), id, new(json.RawMessage(newerConfig))))
	}
	redis.migrate("--on-conflict", onConflictOverwrite, writeOldStore(t)).wantCode(exitOK)
	redis.wantOldStore()
}

func TestVerify_counts_configs_and_metadata_that_differ(t *testing.T) {
	t.Parallel()
	got := startWithNewerEntries(t).migrate("--json", "--verify", writeOldStore(t)).report()
	wantCounts(t, "configs", got.Configs, counts{Copied: 2, Skipped: 1, Same: 2, Different: 1})
	wantCounts(t, "metadata", got.Metadata, counts{Copied: 1, Skipped: 1, Same: 1, Different: 1})
}

func TestVerify_names_the_entries_that_differ(t *testing.T) {
	t.Parallel()
	redis, dir := startWithNewerEntries(t), writeOldStore(t)
	keys := redis.migrate("--json", "--verify", dir).report().DifferentKeys
	if len(keys) != 2 || keys[0] != basic || !strings.HasPrefix(keys[1], metadataPrefix) {
		t.Errorf("got the keys %q; want the config and the metadata", keys)
	}
	for _, flag := range []string{"--verify", "--dry-run"} {
		redis.migrate(flag, dir).wantStdout(fmt.Sprintf("different %q", basic))
	}
}

func TestReport_names_a_hundred_keys_of_each_sort(t *testing.T) {
	t.Parallel()
	r := newReport(io.Discard, unknownTotal)
	for i := range maxNamed + 2 {
		for _, result := range []counts{{Same: 1}, {Different: 1}, {Missing: 1}} {
			r.countConfigs(result)
			r.name(numberedID(i), result)
		}
	}
	var verified, planned strings.Builder
	must(t, r.write(&verified, settings{verify: true}))
	wantText(t, verified.String(), fmt.Sprintf("different %q\ndifferent 2 more\nmissing   %q\n", numberedID(maxNamed-1), numberedID(0)))
	wantText(t, verified.String(), "missing   2 more")
	must(t, r.write(&planned, settings{dryRun: true}))
	if strings.Contains(planned.String(), "missing") {
		t.Errorf("a dry run reports %s; want no missing keys", &planned)
	}
}

func TestVerify_reports_what_it_has_compared(t *testing.T) {
	t.Parallel()
	redis, _ := startEmbedded(t)
	dir := writeMany(t, 3)
	redis.migrate("--verify", dir).wantStdout("compared  Redis with 3 entries of the store's directory\n")
	redis.migrate("--verify", "--newest", "2", dir).wantStdout("with 2 entries (--newest 2) of")
	ofBackup := redis.migrateWithInput(bytes.NewReader(writeBackup(t, dir)), "--json", "--verify", "-").report().Compared
	wantText(t, ofBackup, "3 entries of the backup")
	wantText(t, ofBackup, "only --verify with the store's directory shows that nothing is missing")
	if got := redis.migrate("--json", dir).report().Compared; got != "" {
		t.Errorf("without --verify, got %q; want nothing", got)
	}
}

func TestOnConflict_fails(t *testing.T) {
	t.Parallel()
	redis := startWithNewerEntries(t)
	got := redis.migrate("--json", "--on-conflict", onConflictFail, writeOldStore(t))
	got.wantCode(exitFailed)
	got.wantStderr("an entry already exists in Redis: ")
	if n := got.report().Metadata.Overwritten; n != 0 {
		t.Errorf("got %d overwritten entries; want none", n)
	}
	redis.wantConfig(basic, newerConfig)
}

func TestMigrate_copies_only_missing_entries_when_repeated(t *testing.T) {
	t.Parallel()
	dir := writeMany(t, 1000)
	redis, server := startEmbedded(t)
	redis.migrate(dir).wantCode(exitOK)
	server.Del(defaultNamespace + ":config:" + numberedID(500))

	got := redis.migrate("--json", "--verify", dir)
	got.wantCode(exitOK)
	wantCounts(t, "configs", got.report().Configs, counts{Copied: 1, Skipped: 999, Same: 1000})
}

func TestDryRun_writes_nothing(t *testing.T) {
	t.Parallel()
	dir := writeOldStore(t)
	redis, server := startEmbedded(t)
	before := redis.migrate("--dry-run", dir)
	before.wantCode(exitOK)
	before.wantStdout("configs   3 to copy; 0 already in Redis")
	redis.migrate("--dry-run", "--verify", "--on-conflict", onConflictOverwrite, dir).wantCode(exitOK)
	if keys := server.Keys(); len(keys) > 0 {
		t.Errorf("got the keys %v; want none", keys)
	}

	redis.migrate(dir).wantCode(exitOK)
	after := redis.migrate("--dry-run", dir)
	after.wantCode(exitOK)
	after.wantStdout("configs   0 to copy; 3 already in Redis, 0 of them with different content")
}

func TestMigrate_reports_invalid_entries_and_copies_the_others(t *testing.T) {
	t.Parallel()
	tooLong := strings.Repeat("x", redisstate.DefaultMaxConfigBytes+1)
	invalid := map[string]string{
		"no JSON":        "secret text",
		"twice":          `{"a":1,"a":2}`,
		"\xff":           `{}`,
		"large":          `"` + tooLong + `"`,
		"metadata:large": tooLong,
	}
	dir := writeOldStore(t)
	db := openBadger(t, dir)
	for key, value := range invalid {
		write(t, db, key, value)
	}
	must(t, db.Close())

	redis, _ := startEmbedded(t)
	for _, mode := range []string{"--dry-run", "--verify=false", "--verify"} {
		got := redis.migrate("--json", mode, dir)
		got.wantCode(exitFailed)
		r := got.report()
		if r.Rejected != len(invalid) || len(r.Rejections) != len(invalid) {
			t.Errorf("%s: got %d rejected entries, %+v; want %d", mode, r.Rejected, r.Rejections, len(invalid))
		}
		if strings.Contains(got.output(), "secret") {
			t.Errorf("%s: got a value in the output\n%s", mode, got.output())
		}
	}
	redis.wantOldStore()
}

func TestMigrate_copies_entries_of_the_maximum_size(t *testing.T) {
	t.Parallel()
	largest := `"` + strings.Repeat("x", redisstate.DefaultMaxConfigBytes-2) + `"`
	dir := t.TempDir()
	db := openBadger(t, dir)
	write(t, db, "large", largest)
	write(t, db, "metadata:large", largest)
	must(t, db.Close())

	redis, _ := startEmbedded(t)
	got := redis.migrate("--json", "--verify", dir).report()
	wantCounts(t, "configs", got.Configs, counts{Copied: 1, Same: 1})
	wantCounts(t, "metadata", got.Metadata, counts{Copied: 1, Same: 1})
}

func TestNewest_selects_by_the_last_write(t *testing.T) {
	t.Parallel()
	dir := writeMany(t, 20) // in one transaction
	db := openBadger(t, dir)
	for _, key := range []string{"a", "z", "metadata:m", "a"} {
		write(t, db, key, `{}`)
	}
	writeWithTTL(t, db, "expired", -time.Hour)
	must(t, db.Close())
	backup := writeBackup(t, dir)

	for _, source := range []string{dir, "-"} {
		redis, server := startEmbedded(t)
		for _, step := range []struct{ newest, keys string }{
			{newest: "2", keys: "config:a metadata:m"},
			{newest: "4", keys: "config:" + numberedID(19) + " config:a config:z metadata:m"},
		} {
			redis.migrateWithInput(bytes.NewReader(backup), "--verify", "--newest", step.newest, source).wantCode(exitOK)
			if got := strings.ReplaceAll(strings.Join(withoutProbe(server.Keys()), " "), defaultNamespace+":", ""); got != step.keys {
				t.Errorf("--newest %s %s copied %s; want %s", step.newest, source, got, step.keys)
			}
		}
		redis.migrate("--newest", "1000", dir).wantStdout("configs   19 copied, 3 skipped")
	}
}

func TestVerify_fails_if_Redis_has_other_content_than_was_copied(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		configs, metadata counts
		want              bool
	}{
		"a copied config differs":       {configs: counts{Copied: 1, Different: 1}, want: true},
		"copied metadata differs":       {metadata: counts{Copied: 1, Different: 1}, want: true},
		"a copied config is missing":    {configs: counts{Copied: 1, Missing: 1}, want: true},
		"only a skipped config differs": {configs: counts{Skipped: 1, Different: 1}},
	} {
		r := report{Configs: test.configs, Metadata: test.metadata}
		if got := r.needsAttention(settings{verify: true}); got != test.want {
			t.Errorf("%s: fails: %t; want %t", name, got, test.want)
		}
	}
}

func TestVerify_does_not_hide_an_error_of_the_copy(t *testing.T) {
	t.Parallel()
	got := startWithNewerEntries(t).migrate("--verify", "--on-conflict", onConflictFail, writeOldStore(t))
	got.wantCode(exitFailed)
	got.wantStderr(errConflict.Error())
}

func TestMigrate_copies_empty_metadata(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openBadger(t, dir)
	write(t, db, metadataPrefix+"empty", "")
	must(t, db.Close())
	redis, _ := startEmbedded(t)
	got := redis.migrate("--json", dir)
	got.wantCode(exitOK)
	wantCounts(t, "metadata", got.report().Metadata, counts{Copied: 1})
}

func TestEntry_that_expires_during_the_run_is_neither_copied_nor_missing(t *testing.T) {
	t.Parallel()
	expired := entry{key: "a", value: []byte("{}"), expires: time.Now().Add(-time.Second)}
	must(t, visitBatch(t.Context(), []entry{expired}, nil, nil, func(_ context.Context, configs []entry) error {
		if len(configs) > 0 {
			t.Errorf("got %+v to copy; want nothing", configs)
		}
		return nil
	}))
	const found, same = false, false
	wantCounts(t, "configs", resultOf(expired, found, same), counts{})
}

// withoutProbe leaves out the key of the health monitor, which probes miniredis because that rejects INFO memory.
func withoutProbe(keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool { return strings.Contains(key, ":@health:") })
}
