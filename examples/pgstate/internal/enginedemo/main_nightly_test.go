//go:build integration && nightly

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestEngine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", dir+"/", ".", "../../engine").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	demo := filepath.Join(dir, "enginedemo")

	t.Run("workflows survive the loss of Redis", func(t *testing.T) {
		out, err := exec.CommandContext(t.Context(), demo, "../../engine/workflow.yaml").CombinedOutput()
		for _, want := range []string{
			"Redis unavailable since ", "Redis is back",
			"ok +20 of 20 workflows", "ok +200 of 200 answers", "translate .* and 2 notes",
			"ok +0 of 280 writes were repeated; [1-9]", `ok +[1-9]\d* configs were restored`,
			"redis_cache_hits +[1-9]", "redis_lock_contention_total +[1-9]", "redis_pubsub_msgs_total +[1-9]",
			"hit rate of configs +[1-9]", "hit rate of states +[1-9]", "events before the outage: median",
		} {
			if !regexp.MustCompile(want).Match(out) {
				t.Errorf("want %q in the output", want)
			}
		}
		if err != nil || t.Failed() {
			t.Errorf("got %v\n%s", err, out)
		}
	})

	t.Run("a wrong file starts nothing", func(t *testing.T) {
		file := filepath.Join(dir, "wrong file.yaml")
		testinfra.Must(t, os.WriteFile(file, []byte("tasks:\n- id: a\n  promt: x\n"), 0o600))
		out, err := exec.CommandContext(t.Context(), demo, file).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "line 3: field promt") || strings.Contains(string(out), "starting") {
			t.Errorf("got %v; want only an error about line 3\n%s", err, out)
		}
	})
}
