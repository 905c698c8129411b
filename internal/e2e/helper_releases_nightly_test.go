//go:build integration && nightly

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// copyInto replaces directories in the source of a release with those of this version.
func copyInto(t *testing.T, tree string, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		must(t, os.RemoveAll(filepath.Join(tree, dir)))
		must(t, os.CopyFS(filepath.Join(tree, dir), os.DirFS(filepath.Join("../..", dir))))
	}
}

// building lets one build run at a time. With an empty cache, concurrent builds would each compile the same dependencies.
var building sync.Mutex

// buildProgram builds a package, or a list of files, in the module of a directory.
func buildProgram(t *testing.T, module string, source ...string) (program string) {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	program = filepath.Join(t.TempDir(), "program")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags=-s -w", "-o", program)
	build.Args = append(build.Args, source...)
	build.Dir = module
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// upgradeCommand returns a command of testdata/upgrade.
func upgradeCommand(t *testing.T, redisURL, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(procs.Environ("REDIS_", "TEMPORAL_"), "REDIS_URL="+redisURL, "TEMPORAL_ADDRESS="+temporalAddr, "TEMPORAL_NAMESPACE=default")
	return cmd
}
