//go:build integration

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// largeEntries take about 6 MB in Redis.
const largeEntries = 600

// writeLarge writes a store in which each tenth entry is metadata, and returns its directory.
func writeLarge(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	db := openBadger(t, dir)
	batch := db.NewWriteBatch()
	value := fmt.Appendf(nil, "%q", strings.Repeat("Review this text. ", 550))
	for i := range largeEntries {
		key := numberedID(i)
		if i%10 == 0 {
			key = metadataPrefix + key
		}
		must(t, batch.Set([]byte(key), value))
	}
	must(t, batch.Flush())
	must(t, db.Close())
	return dir
}

func (r testRedis) denyInfo() {
	must(r.t, r.client.Do(r.t.Context(), "acl", "setuser", "default", "-info").Err())
}

func (r testRedis) usedMemory() int64 {
	return memory.ParseUsage(r.client.Info(r.t.Context(), "memory").Val(), 0).Used
}

// fillTo writes the keys of another program until Redis uses this much memory.
func (r testRedis) fillTo(usedBytes int64) {
	for i := 0; r.usedMemory() < usedBytes; i++ {
		must(r.t, r.client.SetRange(r.t.Context(), fmt.Sprint("other", i), 500_000, "x").Err())
	}
}

func TestMigrate_rejects_a_copy_that_does_not_fit_and_its_remedies_work(t *testing.T) {
	t.Parallel()
	dir := writeLarge(t)
	redis, _ := startServer(t, redistest.WithConfig("maxmemory", "8mb"), redistest.WithConfig("maxmemory-policy", "volatile-lru"))
	dry := redis.migrate("--dry-run", dir)
	dry.wantStdout("memory    about 6.0 MB needed")
	for _, got := range []result{dry, redis.migrate("--verify", dir), redis.migrateWithInput(bytes.NewReader(writeBackup(t, dir)), "-")} {
		got.wantCode(exitFailed)
		got.wantStderr(remedies)
		if strings.Contains(got.stdout, "0 missing") {
			t.Errorf("got the result of a verification that has not run:\n%s", got.stdout)
		}
	}
	if keys := redis.keys(); keys > 0 {
		t.Fatalf("got %d keys; want none", keys)
	}

	fitting := regexp.MustCompile(`about (\d+) entries fit`).FindStringSubmatch(dry.stderr)[1]
	redis.migrate("--verify", "--newest", fitting, dir).wantCode(exitOK)
	must(t, redis.client.FlushAll(t.Context()).Err())
	redis.with(variables{"REDIS_COMPRESSION": "zstd"}).migrate("--verify", dir).wantCode(exitOK)
}

// Redis counts the replies that it has yet to send as used memory.
func TestVerify_does_not_make_a_small_Redis_evict(t *testing.T) {
	t.Parallel()
	dir := writeLarge(t)
	redis, _ := startServer(t, redistest.WithConfig("maxmemory-policy", "volatile-lru"))
	redis.migrate("--verify", dir).wantCode(exitOK)
	// The store rejects writes in the last 512 KB, and the connections take up to 300 KB. Full batches would take 4 MB.
	const freeBytes = 1200 << 10
	must(t, redis.client.ConfigSet(t.Context(), "maxmemory", fmt.Sprint(redis.usedMemory()+freeBytes)).Err())

	redis.migrate("--verify", dir).wantCode(exitOK)
	if evicted := redis.client.InfoMap(t.Context(), "stats").Item("Stats", "evicted_keys"); evicted != "0" {
		t.Errorf("Redis has evicted %s keys; want 0", evicted)
	}
}

func TestDryRun_estimates_the_memory_of_what_a_copy_would_write(t *testing.T) {
	t.Parallel()
	dir := writeLarge(t)
	redis, _ := startServer(t, redistest.WithConfig("maxmemory", "12mb"))
	needed := func(onConflict string) int64 {
		return redis.migrate("--json", "--dry-run", "--on-conflict", onConflict, dir).report().Masters[0].Needed
	}
	estimate, before := needed(onConflictSkip), redis.usedMemory()
	redis.migrate(dir).wantCode(exitOK)
	if used := redis.usedMemory() - before; used < estimate*9/10 || used > estimate*11/10 {
		t.Errorf("the copy takes %d bytes; want about %d", used, estimate)
	}

	must(t, redis.store().SaveMetadata(t.Context(), numberedID(0), []byte("newer")))
	if skip, overwrite := needed(onConflictSkip), needed(onConflictOverwrite); skip != 0 || overwrite/1000 != 10 {
		t.Errorf("a second run needs %d bytes, and %d to overwrite; want 0, and the 10 KB of one entry", skip, overwrite)
	}
	redis.migrate("--verify", dir).wantCode(exitOK) // although the store would not fit twice
}

func TestMigrate_uses_the_room_of_a_Redis_that_is_more_than_half_full(t *testing.T) {
	t.Parallel()
	redis, _ := startServer(t, redistest.WithConfig("maxmemory", "40mb"))
	redis.fillTo(25 << 20)
	redis.migrate("--verify", writeMany(t, 1000)).wantCode(exitOK)
}

func TestMigrate_stops_if_others_take_its_room(t *testing.T) {
	t.Parallel()
	redis, _ := startServer(t, redistest.WithConfig("maxmemory", "40mb"))
	to, err := openDestination(t.Context(), redisstate.Options{URL: redis.url, Namespace: defaultNamespace})
	must(t, err)
	from, err := openDirectory(writeMany(t, 1000))
	must(t, err)
	defer func() { must(t, errors.Join(from.close(), to.close())) }()
	room, err := newBudget(t.Context(), to)
	must(t, err)
	redis.fillTo(35 << 20)

	m := migration{from: from, to: to, budget: room, report: newReport(io.Discard, unknownTotal)}
	if err := m.run(t.Context()); !errors.Is(err, errNoRoom) || m.report.Configs.Copied > 0 {
		t.Errorf("copied %d configs, %v; want it to stop", m.report.Configs.Copied, err)
	}
}

func TestVerify_finds_what_Redis_has_evicted_under_an_unknown_limit(t *testing.T) {
	t.Parallel()
	redis, _ := startServer(t, redistest.WithConfig("maxmemory", "6mb"), redistest.WithConfig("maxmemory-policy", "volatile-ttl"))
	redis.denyInfo()
	got := redis.migrate("--verify", writeLarge(t))
	got.wantCode(exitFailed)
	got.wantStderr("the memory limit of Redis is unknown")
	got.wantStdout("configs   540 copied")
	got.wantStderr("Redis has lost entries")
}

func TestBudget_follows_a_master_that_changes_during_the_copy(t *testing.T) {
	t.Parallel()
	redis, _ := startServer(t, redistest.WithConfig("maxmemory", "4mb"))
	to, err := openDestination(t.Context(), redisstate.Options{URL: redis.url, Namespace: defaultNamespace})
	must(t, err)
	defer func() { must(t, to.close()) }()
	room, err := newBudget(t.Context(), to)
	must(t, err)
	for _, raised := range []string{"0", "40mb"} {
		must(t, redis.client.ConfigSet(t.Context(), "maxmemory", raised).Err())
		redis.fillTo(5 << 20)
		must(t, room.checkUse(t.Context()))
	}

	clear(room.masters) // After a failover, the budget does not know the master's address.
	must(t, room.checkUse(t.Context()))
	if err := room.add(t.Context(), entry{key: "a"}, 1); err == nil {
		t.Error("the budget has counted an entry for an unknown master; want an error")
	}
}
