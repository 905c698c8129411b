//go:build unix

package devserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/testsuite"

	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

const toolsDir = "tools/temporal"

// Root returns the directory of this repository, which contains the working directory.
func Root() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("devserver: %w", err)
	}
	dir := start
	for {
		if _, err := os.Stat(filepath.Join(dir, toolsDir, "go.mod")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("devserver: no %s/go.mod above %s: run inside the repository", toolsDir, start)
		}
		dir = parent
	}
}

// usable matches the version of CLIs whose server is 1.29 or newer.
var usable = regexp.MustCompile(`\(Server 1\.(29|[3-9]\d)\.`)

// ProgramEnv is the variable with the path of a Temporal CLI to use instead of any other.
const ProgramEnv = "TEMPORAL_REDIS_TEST_TEMPORAL_CLI"

// Locate returns the path of a Temporal CLI whose server is 1.29 or newer: the one that ProgramEnv names, else the
// one in root/bin, else the one on PATH. The error names the remedy.
func Locate(ctx context.Context, root string) (string, error) {
	if chosen := os.Getenv(ProgramEnv); chosen != "" {
		if !isUsable(ctx, chosen) {
			return "", fmt.Errorf("devserver: %s is not a Temporal CLI with a server of version 1.29 or newer: correct or unset %s", chosen, ProgramEnv)
		}
		return filepath.Abs(chosen)
	}

	candidates := []string{filepath.Join(root, "bin", "temporal")}
	if path, err := exec.LookPath("temporal"); err == nil {
		candidates = append(candidates, path)
	}
	for _, path := range candidates {
		if isUsable(ctx, path) {
			return filepath.Abs(path)
		}
	}
	return "", errors.New("devserver: no Temporal CLI with a server of version 1.29 or newer in bin/ or on PATH: run `make deps-demo`")
}

func isUsable(ctx context.Context, program string) bool {
	cmd := exec.CommandContext(ctx, program, "--version")
	cmd.Env = environ()
	version, err := cmd.Output()
	return err == nil && usable.Match(version)
}

// environ returns the environment for the CLI, without the user's configuration of Temporal.
func environ() []string {
	return append(procs.Environ("TEMPORAL_", "HOME=", "XDG_CONFIG_HOME="), "HOME="+os.TempDir(), "XDG_CONFIG_HOME="+os.TempDir())
}

// downloadTimeout limits the download of the CLI. It is short, because a network that blocks the download host may
// never respond.
const downloadTimeout = 20 * time.Second

// Provide puts a Temporal CLI into root/bin unless Locate finds one: with the Temporal SDK's downloader, else from
// conda-forge, or else by building it, which takes minutes.
func Provide(ctx context.Context, root string, progress io.Writer) error {
	if _, err := Locate(ctx, root); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(root, "bin"), 0o755); err != nil {
		return fmt.Errorf("devserver: %w", err)
	}
	dir, err := os.MkdirTemp(filepath.Join(root, "bin"), ".temporal-")
	if err != nil {
		return fmt.Errorf("devserver: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()

	_, _ = fmt.Fprintln(progress, "Temporal development server: downloading")
	program, err := download(ctx, dir)
	if err != nil {
		_, _ = fmt.Fprintf(progress, "Temporal development server: installing it from conda-forge, since the download failed: %v\n", err)
		program, err = installFromCondaForge(ctx, dir)
	}
	if err != nil {
		_, _ = fmt.Fprintf(progress, "Temporal development server: building it, which takes 3 to 7 minutes, since that failed too: %v\n", err)
		program = filepath.Join(dir, "temporal")
		if err := build(ctx, filepath.Join(root, toolsDir), program, progress); err != nil {
			return err
		}
	}
	return os.Rename(program, filepath.Join(root, "bin", "temporal"))
}

// download returns the path of the CLI that the SDK downloads into dir. The SDK has no function for
// the download alone, so this also starts a server.
func download(ctx context.Context, dir string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	server, err := testsuite.StartDevServer(ctx, testsuite.DevServerOptions{
		CachedDownload: testsuite.CachedDownload{DestDir: dir}, Stdout: io.Discard, Stderr: io.Discard,
		ClientOptions: &client.Options{Logger: quiet},
	})
	if err == nil {
		err = server.Stop()
	}
	if found, _ := filepath.Glob(filepath.Join(dir, "temporal-cli-go-sdk-*")); len(found) == 1 {
		return found[0], nil // the download has succeeded, even if the server did not start in time
	}
	return "", err
}

// installTimeout bounds micromamba, which retries for long if it cannot reach conda-forge.
const installTimeout = 3 * time.Minute

// installFromCondaForge returns the path of the CLI that micromamba installs below dir. The binary needs no other
// installed file, so the caller may move it.
func installFromCondaForge(ctx context.Context, dir string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	prefix := filepath.Join(dir, "conda")
	install := exec.CommandContext(ctx, "micromamba", "create", "--quiet", "--yes", "--prefix", prefix,
		"--override-channels", "--channel", "conda-forge", "--no-deps", "temporalio-cli")
	if output, err := install.CombinedOutput(); err != nil {
		return "", fmt.Errorf("micromamba: %w %s", err, bytes.TrimSpace(output))
	}
	program := filepath.Join(prefix, "bin", "temporal")
	if !isUsable(ctx, program) {
		return "", errors.New("conda-forge's temporalio-cli does not run here, or its server is older than 1.29")
	}
	return program, nil
}
