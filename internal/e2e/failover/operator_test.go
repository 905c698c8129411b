//go:build integration && failover

package failover

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// printed returns a block of commands, counted from 1, of a section of a page of the manual.
func printed(t *testing.T, page, title string, block int) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	must(t, err)
	_, section, _ := strings.Cut(string(text), "## "+title+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	blocks := strings.Split(section, "```sh\n")
	if block >= len(blocks) {
		t.Fatalf("%s has no block %d under %q", page, block, title)
	}
	commands, _, _ := strings.Cut(blocks[block], "```")
	return commands
}

const runbook = "sentinel-and-cluster.md"

// operator follows the runbook in a shell. Its methods take variables as NAME=value.
type operator struct {
	*testing.T
	dir       string            // has the prepared files
	passwords map[string]string // by user
}

func newOperator(t *testing.T) *operator {
	t.Helper()
	o := &operator{T: t, dir: t.TempDir(), passwords: map[string]string{}}
	must(t, os.CopyFS(o.dir, os.DirFS("../../../deploy/redis")))
	for line := range strings.Lines(o.follow("Prepare the files", 1)) {
		user, password, _ := strings.Cut(strings.TrimSpace(line), " ")
		o.passwords[user] = password
	}
	return o
}

// follow runs a block of the runbook, and returns its standard output.
func (o *operator) follow(title string, block int, variables ...string) string {
	o.Helper()
	return o.runWithFunctions(printed(o.T, runbook, title, block), variables...)
}

func (o *operator) runWithFunctions(commands string, variables ...string) string {
	o.Helper()
	return o.run(printed(o.T, runbook, "Prepare the files", 2)+commands, variables...)
}

func (o *operator) run(commands string, variables ...string) string {
	o.Helper()
	ctx, cancel := context.WithTimeout(o.Context(), 10*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "sh", "-uc", commands)
	shell.Dir, shell.Env = o.dir, o.environment(variables)
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) } // with its children
	var stderr strings.Builder
	shell.Stderr = &stderr
	out, err := shell.Output()
	if err != nil {
		o.Fatalf("%s failed: %v: %.2000s\nThe output ends with:\n%s", commands, err, &stderr, out[max(len(out)-2000, 0):])
	}
	return string(out)
}

func (o *operator) environment(variables []string) []string {
	return slices.Concat(procs.Environ("REDIS", "VALKEY"), []string{"LC_ALL=C", "ADMIN_PASSWORD=" + o.passwords["admin"]}, variables)
}

// url returns a URL with the login of a user.
func (o *operator) url(scheme, user, hosts string) string {
	return scheme + "://" + user + ":" + o.passwords[user] + "@" + hosts
}
