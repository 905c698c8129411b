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

// source is what is checked out of Compozy's history.
type source struct {
	commit string
	paths  string // separated by spaces; "" is all
	tables string // the directory of its migrations for PostgreSQL
}

var (
	// withBadger is the last commit that keeps its configs in Badger.
	withBadger = source{commit: "7bfc932593fb757e06c8a54b380b6b5a622b81a5", tables: "engine/infra/store/migrations"}
	// newest leaves out Compozy's website, which is large.
	newest = source{
		commit: "fa01d27d22c14f89a6d9c398201dc678137dd411", tables: "engine/infra/postgres/migrations",
		paths: "go.mod go.sum main.go cli engine pkg docs/docs.go schemas",
	}
)

// ErrNoClone means that there is no clone of Compozy to build from.
var ErrNoClone = errors.New("there is no clone of Compozy")

// Builds of the commit with Badger.
const (
	Badger   = "badger"   // as shipped
	Payloads = "payloads" // with the plugin, its config store and ExternalPayloads, and no other change
	Decoded  = "decoded"  // as shipped, but decodes configs for templates once
	Plugin   = "plugin"   // that one, with the plugin and configs by reference
)

// Builds of the newest commit. They have the same go.mod, so that only the patch differs.
const (
	Unpatched = "unpatched"
	Patched   = "patched"
)

// Requirements that builds add to Compozy's go.mod.
const (
	module = "github.com/compozy/temporal-redis"
	plugin = module + "@v0.0.0"
	server = "go.temporal.io/server@v1.32.1" // the embedded one must fit the plugin's SDK
)

// recipes say how to make each build.
var recipes = map[string]struct {
	source   source
	edits    []string // files in edits/, in the order in which they apply
	requires []string
}{
	Badger:    {withBadger, []string{"measured"}, nil},
	Payloads:  {withBadger, []string{"measured", "payloads"}, []string{plugin}},
	Decoded:   {withBadger, []string{"measured", "decode"}, nil},
	Plugin:    {withBadger, []string{"measured", "decode", "plugin"}, []string{plugin}},
	Unpatched: {newest, nil, []string{plugin, server}},
	Patched:   {newest, []string{"newest"}, []string{plugin, server}},
}

// Build builds the engine from a clone of Compozy, in a directory below work, and returns the path
// of the program. The plugin is that of the module in root. It takes minutes the first time.
func Build(ctx context.Context, clone, work, root, build string) (program string, err error) {
	if _, err := os.Stat(clone); err != nil { //nolint:gosec // the user names the clone
		return "", fmt.Errorf("%w in %s: git clone --bare https://github.com/compozy/go-orchestrator %[2]s", ErrNoClone, clone)
	}
	tree, recipe := filepath.Join(work, build), recipes[build]
	if err := checkOut(ctx, clone, recipe.source, tree); err != nil {
		return "", err
	}
	for _, name := range recipe.edits {
		if err := edit(tree, name); err != nil {
			return "", err
		}
	}
	for _, required := range recipe.requires {
		if err := runIn(ctx, tree, "go", "mod", "edit", "-require="+required, "-replace="+module+"="+root); err != nil {
			return "", err
		}
	}
	program = filepath.Join(work, build+"-engine")
	return program, runIn(ctx, tree, "go", "build", "-ldflags=-w", "-o", program, ".") // debug information is slow to link
}

// checkOut replaces the directory tree by the files of a source.
func checkOut(ctx context.Context, clone string, s source, tree string) error {
	if err := os.RemoveAll(tree); err != nil {
		return err
	}
	if err := os.MkdirAll(tree, 0o755); err != nil { //nolint:gosec // source code
		return err
	}
	return runIn(ctx, tree, "sh", "-c", `git -C "$0" archive `+s.commit+" "+s.paths+` | tar -x`, clone)
}

func runIn(ctx context.Context, tree, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...) //nolint:gosec // only the path of the clone is the user's
	cmd.Dir = tree
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-mod=mod -trimpath -buildvcs=false")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("build Compozy in %s: %s: %w\n%s", tree, name, err, output)
	}
	return nil
}

// Tables returns the SQL that creates the engine's tables, from the tree of a build.
func Tables(work, build string) (string, error) {
	files, err := filepath.Glob(filepath.Join(work, build, recipes[build].source.tables, "*.sql"))
	if err != nil {
		return "", err
	}
	var all strings.Builder
	for _, file := range files {
		if strings.Contains(filepath.Base(file), "pgvector") { // only knowledge bases need that extension
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		up, _, _ := strings.Cut(string(text), "-- +goose Down")
		all.WriteString(up)
	}
	return all.String(), nil
}
