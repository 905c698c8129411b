//go:build integration

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestDocumentedMovesToANewRedisKeepTheDataAfterARestart(t *testing.T) {
	t.Parallel()
	for way, move := range map[string]func(context.Context, *testing.T, *redistest.Server) *redistest.Server{
		"failover": moveByFailover, "backup": moveByBackup,
	} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			ctx, old := testContext(t), startAsDeployed(t, t.TempDir())
			must(t, old.ControlClient(t).Set(ctx, "before", "", 0).Err())
			next := move(ctx, t, old)
			// Two writes of a script are a transaction in the append-only file, which needs permissions when it is loaded.
			const script = "redis.call('SET', KEYS[1], 1) return redis.call('INCR', KEYS[1])"
			must(t, next.ControlClient(t).Eval(ctx, script, []string{"after"}).Err())
			next.MustRestart(t)
			if keys, err := next.ControlClient(t).Keys(ctx, "*").Result(); len(keys) != 2 {
				t.Errorf("got the keys %q, %v; want those from before and after the move", keys, err)
			}
		})
	}
}

const adminPassword = "of-the-admin"

// startAsDeployed starts a server in dir with the files in deploy/redis, and the user admin enabled. flags are as on the
// command line, each with one value.
func startAsDeployed(t *testing.T, dir string, flags ...string) *redistest.Server {
	t.Helper()
	settings, err := os.ReadFile("../../deploy/redis/redis.conf")
	must(t, err)
	users, err := redistest.ReadACL("../../deploy/redis/users.acl")
	must(t, err)
	options := []redistest.Option{
		redistest.WithACLFile(strings.Replace(string(users), "admin on >SECRET", "admin on >"+adminPassword, 1)),
		redistest.WithConfig("dir", dir),
	}
	for line := range strings.Lines(string(settings)) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" && words[0] != "aclfile" {
			options = append(options, redistest.WithConfig(words[0], words[1:]...))
		}
	}
	for flag := range slices.Chunk(flags, 2) {
		options = append(options, redistest.WithConfig(strings.TrimPrefix(flag[0], "--"), flag[1]))
	}
	return redistest.Start(t, options...)
}

func moveByFailover(ctx context.Context, t *testing.T, old *redistest.Server) *redistest.Server {
	t.Helper()
	m := redisMove{dir: t.TempDir(), old: old}
	m.next = startAsDeployed(t, m.dir)
	addresses := strings.NewReplacer("OLD-HOST 6379", fmt.Sprint("127.0.0.1 ", old.Port()), "NEW-IP 6379", fmt.Sprint("127.0.0.1 ", m.next.Port()))
	for line := range strings.Lines(addresses.Replace(commandsOfMove(t, "While the workers run"))) {
		m.run(ctx, t, line)
	}
	return m.next
}

func moveByBackup(ctx context.Context, t *testing.T, old *redistest.Server) *redistest.Server {
	t.Helper()
	m := redisMove{dir: t.TempDir(), old: old}
	m.run(ctx, t, `redis-cli --user admin -u "$OLD" --rdb backup.rdb`)
	for line := range strings.Lines(commandsOfMove(t, "With a backup")) {
		if flags, isStart := strings.CutPrefix(line, "redis-server redis.conf"); isStart {
			m.next = startAsDeployed(t, m.dir, strings.Fields(strings.TrimRight(flags, "&\n"))...)
		} else {
			m.run(ctx, t, line)
		}
	}
	return m.next
}

// commandsOfMove returns the first block of commands under a heading of the runbook.
func commandsOfMove(t *testing.T, heading string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/sentinel-and-cluster.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "## "+heading+"\n")
	_, block, found := strings.Cut(section, "```sh\n")
	if !found {
		t.Fatalf("the runbook has no commands under %q", heading)
	}
	commands, _, _ := strings.Cut(block, "```")
	return commands
}

// redisMove is the shell of an operator who moves to another Redis.
type redisMove struct {
	dir       string
	old, next *redistest.Server // next is nil until it has started
}

// run runs a line of the manual, and repeats it if its comment says so.
func (m redisMove) run(ctx context.Context, t *testing.T, line string) {
	t.Helper()
	env := append(os.Environ(), "REDISCLI_AUTH="+adminPassword, "OLD=redis://"+m.old.Addr())
	if m.next != nil {
		env = append(env, "NEW=redis://"+m.next.Addr())
	}
	_, awaited, _ := strings.Cut(strings.TrimSpace(line), "# repeat until ")
	testinfra.EventuallyContext(ctx, t, line, func() bool {
		shell := exec.CommandContext(ctx, "sh", "-c", line)
		shell.Dir, shell.Env = m.dir, env
		out, err := shell.CombinedOutput()
		if err != nil || strings.Contains(string(out), "ERR ") {
			t.Fatalf("%s failed with %q: %v", line, out, err)
		}
		return strings.Contains(string(out), awaited)
	})
}
