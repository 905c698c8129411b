//go:build integration

package main

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestWorkflows_fail_without_the_transport_and_succeed_with_it(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "ratelimit")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	env := append(procs.Environ("REDIS_", "TEMPORAL_"), "TEMPORAL_ADDRESS="+address, "REDIS_URL="+redistest.Shared(t).URL())

	for argument, want := range map[string]string{"plain": `(?m)^1?\d of 20 workflows succeeded`, "": `(?m)^20 of 20 workflows succeeded`} {
		cmd := exec.CommandContext(t.Context(), program, argument)
		cmd.Env = env
		if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile(want).Match(out) {
			t.Errorf("with the argument %q: got %v and\n%s\nwant %s", argument, err, out, want)
		}
	}
}
