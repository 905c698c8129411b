//go:build integration

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// The files in deploy/redis work as docs/deploying.md says. Their user may run every command
// that a worker needs.
func TestPipelineRunsOnTheConfigurationInDeploy(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	settings, err := filepath.Abs("../../deploy/redis/redis.conf")
	must(t, err)
	const password = "a/b &c$d" // none of these characters may confuse the shell
	server := redistest.Start(t, redistest.WithConfig("include", settings), redistest.WithACLFile(usersOfCompose(ctx, t, password)))
	s := newSetup(t, server.URLFor("worker", password))
	s.runPipeline(ctx, t)
	if report, err := s.plugin.Inspect(ctx); err != nil || len(report.Findings) > 0 {
		t.Errorf("got the findings %v, %v; want none", report.Findings, err)
	}
	denied, err := server.ControlClient(t).Do(ctx, "acl", "log").Slice()
	if err != nil || len(denied) > 0 {
		t.Errorf("got the denied commands %v, %v; want none", denied, err)
	}
	if err := server.Client(t).Ping(ctx).Err(); err == nil {
		t.Error("Redis responds without a password")
	}
}

// usersOfCompose runs the command with which deploy/compose.yaml starts Redis, and returns the ACL file that Redis gets.
func usersOfCompose(ctx context.Context, t *testing.T, password string) string {
	t.Helper()
	text, err := os.ReadFile("../../deploy/compose.yaml")
	must(t, err)
	var compose struct {
		Services struct{ Redis struct{ Entrypoint []string } }
	}
	must(t, yaml.Unmarshal(text, &compose))
	written := filepath.Join(t.TempDir(), "users.acl")
	script := strings.NewReplacer("$$", "$", "/etc/users.acl", "../../deploy/redis/users.acl", "/tmp/users.acl", written,
		"exec docker-entrypoint.sh", "echo").Replace(compose.Services.Redis.Entrypoint[2])
	shell := exec.CommandContext(ctx, "sh", "-ec", script)
	shell.Env = append(os.Environ(), "REDISCLI_AUTH="+password)
	if output, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(output), "--aclfile "+written) {
		t.Fatalf("got %s, %v; want Redis to start with the written file", output, err)
	}
	users, err := os.ReadFile(written)
	must(t, err)
	return string(users)
}

func TestPrintedUsersAreOffAndHaveNoPassword(t *testing.T) {
	t.Parallel()
	var files []string
	for _, name := range []string{"docs/acl.md", "deploy/redis/users.acl", "deploy/redis/sentinel.acl"} {
		text, err := os.ReadFile("../../" + name)
		must(t, err)
		files = append(files, string(text))
	}
	for _, rule := range regexp.MustCompile(`(?m)^ *(user (\S+) (\S+).*)$`).FindAllStringSubmatch(strings.Join(files, "\n"), -1) {
		line, name, state := rule[1], rule[2], rule[3]
		if state != "off" || strings.ContainsAny(line, ">#") || strings.Contains(line, "nopass") {
			t.Errorf("got %s; want a user that cannot log in", line)
		}
		isOfServers := slices.Contains([]string{"default", "replication", "failover"}, name)
		if !isOfServers && !strings.Contains(files[0], "    "+line+"\n") {
			t.Errorf("docs/acl.md has other rules than %s", line)
		}
	}
}
