//go:build integration && nightly

package main

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// The example checks its claims itself.
func TestBatch_keeps_its_claims(t *testing.T) {
	t.Parallel()
	cli := filepath.Join(t.TempDir(), "temporal-redis")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", cli, "../../cmd/temporal-redis").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := run(t.Context(), cli, t.Output()); err != nil {
		t.Error(err)
	}
}
