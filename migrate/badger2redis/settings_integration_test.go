//go:build integration

package main

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

var (
	plainText = strings.Repeat("plain text ", 200)
	keyList   = "first:" + base64.StdEncoding.EncodeToString([]byte("0123456789abcdefghijklmnopqrstuv"))
)

// writePair writes a store with the config "a" and the metadata "a", and returns its directory.
func writePair(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	db := openBadger(t, dir)
	write(t, db, "a", `"`+plainText+`"`)
	write(t, db, "metadata:a", plainText)
	must(t, db.Close())
	return dir
}

func TestSettings_decide_how_configs_and_metadata_are_stored(t *testing.T) {
	t.Parallel()
	type stored struct {
		prefix string
		ttl    time.Duration
		form   string
	}
	const day, usual = 24 * time.Hour, defaultNamespace
	dir := writePair(t)
	for _, test := range []struct {
		flags string
		env   variables
		want  stored
	}{
		{want: stored{usual, day, "plain"}},
		{flags: "--temporal-namespace shop", want: stored{"temporal-redis:shop", day, "plain"}},
		{flags: "--temporal-namespace shop", env: variables{"REDIS_NAMESPACE": "env"}, want: stored{"env", day, "plain"}},
		{env: variables{"TEMPORAL_NAMESPACE": "shop"}, want: stored{"temporal-redis:shop", day, "plain"}},
		{flags: "--temporal-namespace default", env: variables{"TEMPORAL_NAMESPACE": "shop"}, want: stored{usual, day, "plain"}},
		{flags: "--namespace flag", env: variables{"REDIS_NAMESPACE": "env"}, want: stored{"flag", day, "plain"}},
		{env: variables{"REDIS_TTL": "2h"}, want: stored{usual, 2 * time.Hour, "plain"}},
		{flags: "--ttl 3h", env: variables{"REDIS_TTL": "2h"}, want: stored{usual, 3 * time.Hour, "plain"}},
		{env: variables{"REDIS_COMPRESSION": "s2"}, want: stored{usual, day, "compressed"}},
		{env: variables{"REDIS_ENCRYPTION_KEYS": keyList}, want: stored{usual, day, "encrypted"}},
		{env: variables{"REDIS_ENCRYPTION_KEYS_FILE": writeFile(t, "keys", keyList)}, want: stored{usual, day, "encrypted"}},
	} {
		to, server := startEmbedded(t)
		to.with(test.env).migrate(append(strings.Fields(test.flags), "--verify", dir)...).wantCode(exitOK)
		for i, suffix := range []string{":config:a", ":metadata:a"} {
			key := withoutProbe(server.Keys())[i]
			got := stored{prefix: strings.TrimSuffix(key, suffix), ttl: server.TTL(key), form: formOf(to.client.Get(t.Context(), key).Val())}
			if got != test.want {
				t.Errorf("%s %v: %s is %v; want %v", test.flags, test.env, key, got, test.want)
			}
		}
	}
}

func formOf(value string) string {
	switch {
	case strings.Contains(value, plainText):
		return "plain"
	case len(value) < len(plainText):
		return "compressed"
	}
	return "encrypted"
}

func TestVariables_decide_what_is_rejected(t *testing.T) {
	t.Parallel()
	dir := writePair(t)
	to, _ := startServer(t)
	for _, mode := range []string{"--dry-run", "--verify=false"} {
		if got := to.with(variables{"REDIS_MAX_CONFIG_BYTES": "2000"}).migrate("--json", mode, dir).report(); got.Rejected != 2 {
			t.Errorf("%s: got %d rejected entries; want 2", mode, got.Rejected)
		}
	}
	to.with(variables{"REDIS_MAX_MEMORY": "5mb"}).migrate(writeLarge(t)).wantStderr(errNoRoom.Error())

	to.migrate(dir).wantCode(exitOK)
	got := to.with(variables{"REDIS_ENCRYPTION_KEYS": keyList, "REDIS_REQUIRE_ENCRYPTION": "true"}).migrate("--verify", dir)
	got.wantCode(exitFailed)
	got.wantStderr("not encrypted")
}

func TestVariables_configure_TLS_and_the_login(t *testing.T) {
	t.Parallel()
	dir := writePair(t)
	to, server := startServer(t, redistest.WithMutualTLS(), redistest.WithPassword("of default"),
		redistest.WithUser("mover", "on", ">secret", "~*", "+@all"), redistest.WithConfig("slowlog-log-slower-than", "0"))
	files := server.Certificates()
	to.url = "redis://" + server.Addr()
	to.env = variables{
		"REDIS_TLS": "true", "REDIS_TLS_CA": files.CAFile, "REDIS_TLS_CERT": files.ClientCertFile, "REDIS_TLS_KEY": files.ClientKeyFile,
		"REDIS_USERNAME": "mover", "REDIS_PASSWORD": "secret", "REDIS_CLIENT_NAME": "the-migration",
	}
	to.migrate(dir).wantCode(exitOK)
	wantText(t, clientNames(to.client.SlowLogGet(t.Context(), -1).Val()), "the-migration")

	to.env["REDIS_PASSWORD"], to.env["REDIS_PASSWORD_FILE"] = "", writeFile(t, "password", "secret")
	to.migrate(dir).wantCode(exitOK)

	to.env["REDIS_TLS_SERVER_NAME"] = "other-name"
	to.migrate(dir).wantStderr("other-name")

	to.with(variables{"REDIS_TLS": "true"}).migrate(dir).wantStderr("unknown authority")
}

func clientNames(commands []redis.SlowLog) string {
	var names []string
	for _, command := range commands {
		names = append(names, command.ClientName)
	}
	return strings.Join(names, " ")
}

func TestVariables_configure_the_sentinels(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t, redistest.WithSentinelPassword("of default"))
	for _, server := range sentinel.Sentinels() {
		must(t, server.Client(t).Do(t.Context(), "acl", "setuser", "finder", "on", ">secret", "&*", "+@all").Err())
	}
	to := testRedis{t: t, url: strings.Replace(sentinel.URL(), "/"+redistest.SentinelMaster, "/another", 1), env: variables{
		"REDIS_SENTINEL_MASTER": redistest.SentinelMaster, "REDIS_SENTINEL_USERNAME": "finder", "REDIS_SENTINEL_PASSWORD": "secret",
	}}
	to.migrate("--verify", writePair(t)).wantCode(exitOK)
}
