package main

import (
	"encoding/base64"
	"sync/atomic"
	"testing"

	"github.com/alicebob/miniredis/v2/server"

	"github.com/compozy/temporal-redis/internal/keys"
)

func TestDryRun_counts_the_memory_that_encryption_takes(t *testing.T) {
	t.Parallel()
	redis, _ := startEmbedded(t)
	dir := writeMany(t, 1)
	needed := func(env variables) int64 {
		got := redis.with(env).migrate("--dry-run", "--json", dir)
		got.wantCode(exitOK)
		return got.report().Masters[0].Needed
	}
	key := "first:" + base64.StdEncoding.EncodeToString([]byte("0123456789abcdefghijklmnopqrstuv"))
	if plain, encrypted := needed(nil), needed(variables{"REDIS_ENCRYPTION_KEYS": key}); encrypted <= plain {
		t.Errorf("got %d bytes with encryption; want more than the %d without", encrypted, plain)
	}
}

// On a Cluster, the key decides which master needs room for an entry.
func TestDestination_knows_the_keys_that_a_copy_writes(t *testing.T) {
	t.Parallel()
	redis, embedded := startEmbedded(t)
	redis.migrate(writeOldStore(t)).wantCode(exitOK)
	space, err := keys.NewSpace(defaultNamespace, "")
	must(t, err)
	to := destination{space: space}
	for _, old := range []string{basic, metadataPrefix + "parallel_metadata:" + parallel} {
		if got := to.keyOf(entry{key: old}); !embedded.Exists(got) {
			t.Errorf("%s: got the key %q; want one of %q", old, got, embedded.Keys())
		}
	}
}

func TestMigrate_does_not_take_an_outage_for_an_unknown_memory_limit(t *testing.T) {
	t.Parallel()
	redis, embedded := startEmbedded(t)
	var wasInspected atomic.Bool
	embedded.Server().SetPreHook(func(c *server.Peer, name string, _ ...string) bool {
		fails := name == "INFO" && wasInspected.Swap(true)
		if fails {
			c.WriteError("BUSY Redis is busy running a script")
		}
		return fails
	})
	got := redis.migrate(writeMany(t, 1))
	got.wantCode(exitFailed)
	got.wantStderr("read the memory of")
}
