//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// The files in deploy/redis work as docs/deploying.md says. Their user may run every command
// that a worker needs, and has the rules that docs/acl.md shows.
func TestPipelineRunsOnTheConfigurationInDeploy(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	settings, err := filepath.Abs("../../deploy/redis/redis.conf")
	must(t, err)
	users, err := os.ReadFile("../../deploy/redis/users.acl")
	must(t, err)
	server := redistest.Start(t, redistest.WithConfig("include", settings), redistest.WithACLFile(strings.Split(string(users), "\n")...))
	s := newSetup(t, server.URLFor("worker", "SECRET"))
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
	page, err := os.ReadFile("../../docs/acl.md")
	must(t, err)
	ofSentinels, err := os.ReadFile("../../deploy/redis/sentinel.acl")
	must(t, err)
	for user := range strings.Lines(string(users) + string(ofSentinels)) {
		fields := strings.Fields(user)
		name, state := fields[1], fields[2]
		if name != "worker" && state != "off" {
			t.Errorf("the user %s is enabled", name)
		}
		if slices.Contains([]string{"default", "replication", "failover"}, name) { // only servers use these
			continue
		}
		if !strings.Contains(string(page), "    "+strings.Replace(user, " off ", " on >SECRET ", 1)) {
			t.Errorf("docs/acl.md has other rules than %s", user)
		}
	}
}
