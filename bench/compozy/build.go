//go:build unix

package compozy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Commit is the newest commit of Compozy that keeps its configs in Badger.
const Commit = "7bfc932593fb757e06c8a54b380b6b5a622b81a5"

// ErrNoClone means that there is no clone of Compozy to build from.
var ErrNoClone = errors.New("there is no clone of Compozy")

// Builds of the engine.
const (
	Badger   = "badger"   // as shipped
	Payloads = "payloads" // with the plugin, its config store and ExternalPayloads, and no other change
	Decoded  = "decoded"  // as shipped, but decodes configs for templates once
	Plugin   = "plugin"   // that one, with the plugin and configs by reference
)

// editsOf names the files in edits/ that make each build, in the order in which they apply.
var editsOf = map[string][]string{
	Badger:   {"measured"},
	Payloads: {"measured", "payloads"},
	Decoded:  {"measured", "decode"},
	Plugin:   {"measured", "decode", "plugin"},
}

// Build builds the engine from a clone of Compozy, in a directory below work, and returns the path
// of the program. The plugin is that of the module in root. It takes minutes the first time.
func Build(ctx context.Context, clone, work, root, build string) (program string, err error) {
	if _, err := os.Stat(clone); err != nil {
		return "", fmt.Errorf("%w in %s: git clone --bare https://github.com/compozy/go-orchestrator %[2]s", ErrNoClone, clone)
	}
	tree := filepath.Join(work, build)
	if err := checkOut(ctx, clone, tree); err != nil {
		return "", err
	}
	for _, name := range editsOf[build] {
		if err := edit(tree, name); err != nil {
			return "", err
		}
	}
	if build == Payloads || build == Plugin {
		const module = "github.com/compozy/temporal-redis"
		if err := runIn(ctx, tree, "go", "mod", "edit", "-require="+module+"@v0.0.0", "-replace="+module+"="+root); err != nil {
			return "", err
		}
	}
	program = filepath.Join(work, build+"-engine")
	return program, runIn(ctx, tree, "go", "build", "-o", program, ".")
}

// checkOut replaces the directory tree by the files of Commit.
func checkOut(ctx context.Context, clone, tree string) error {
	if err := os.RemoveAll(tree); err != nil {
		return err
	}
	if err := os.MkdirAll(tree, 0o755); err != nil { //nolint:gosec // source code
		return err
	}
	return runIn(ctx, tree, "sh", "-c", `git -C "$0" archive `+Commit+` | tar -x`, clone)
}

func runIn(ctx context.Context, tree, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = tree
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-mod=mod -trimpath")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build Compozy in %s: %s: %w\n%s", tree, name, err, output)
	}
	return nil
}

// Tables returns the SQL that creates the engine's tables, from the tree of a build.
func Tables(work, build string) (string, error) {
	files, err := filepath.Glob(filepath.Join(work, build, "engine/infra/store/migrations/*.sql"))
	if err != nil {
		return "", err
	}
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		up, _, _ := strings.Cut(string(text), "-- +goose Down")
		all.WriteString(up)
	}
	return all.String(), nil
}
