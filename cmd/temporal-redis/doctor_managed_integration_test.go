//go:build integration

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestDoctor_passes_servers_with_a_password_file_and_without_optional_commands(t *testing.T) {
	t.Parallel()
	options := []redistest.Option{redistest.WithPassword("C4n4ry")}
	for _, command := range []string{"CLIENT", "COMMAND", "PSUBSCRIBE"} {
		options = append(options, redistest.WithConfig("rename-command", command, ""))
	}
	url, file := "redis://"+redistest.Start(t, options...).Addr(), filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("C4n4ry\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, found := runDoctor(t, map[string]string{"REDIS_URL": url, "REDIS_LOCK_URLS": url, "REDIS_PASSWORD_FILE": file})
	wantFinding(t, found, "locks hold", statusOK, "")
	if code != exitOK {
		t.Errorf("got exit code %d and %+v; want 0", code, found)
	}
}

// Key patterns stand in for a service that rejects the keys that a script does not declare.
func TestDoctor_notices_that_only_permits_or_holds_fail(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t,
		redistest.WithUser("permit", "on", ">C4n4ry", "+@all", "~*[^2]", "~*:hold:*"),
		redistest.WithUser("hold", "on", ">C4n4ry", "+@all", "~*}", "~*:limit*"))
	for part, text := range map[string]string{"permit": "undeclared keys", "hold": "a test hold failed"} {
		_, found := runDoctor(t, map[string]string{"REDIS_URL": master.URL(), "REDIS_LOCK_URLS": master.URLFor(part, "C4n4ry")})
		wantFinding(t, found, "locks "+part, statusFail, text)
	}
}
