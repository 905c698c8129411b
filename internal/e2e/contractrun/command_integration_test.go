//go:build integration

package contractrun

import (
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

const password = "SECRET"

// startRedis starts a server with the user worker of deploy/redis/users.acl, and adds rules to that user.
func startRedis(t *testing.T, rules string) *redistest.Server {
	t.Helper()
	users, err := redistest.ReadACL("../../../deploy/redis/users.acl")
	must(t, err)
	_, deployed, _ := strings.Cut(string(users), "user worker ")
	deployed, _, _ = strings.Cut(deployed, "\n")
	return redistest.Start(t, redistest.WithUser("worker", deployed, rules))
}

func TestCommand_reports_the_result_and_deletes_only_its_own_keys(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rules, output string
		passes        bool
	}{
		"the user worker":                 {output: "--- PASS: TestContract/Counters", passes: true},
		"a user who may not save configs": {rules: "-multi", output: "--- FAIL: TestContract/"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startRedis(t, test.rules)
			admin := server.ControlClient(t)
			const realKey = "temporal-redis:default:config:order"
			must(t, admin.Set(t.Context(), realKey, "real", 0).Err())

			var out strings.Builder
			err := run(t.Context(), server.URLFor("worker", password), &out)
			if (err == nil) != test.passes || !strings.Contains(out.String(), test.output) || strings.Contains(out.String(), password) {
				t.Errorf("got %v; want %q, and no password, in:\n%s", err, test.output, &out)
			}
			if left := admin.Keys(t.Context(), "*").Val(); !slices.Equal(left, []string{realKey}) {
				t.Errorf("got the keys %.300q; want only %s", left, realKey)
			}
		})
	}
}

func TestCommand_names_a_missing_permission(t *testing.T) {
	t.Parallel()
	for rules, want := range map[string]string{
		"-@scripting": `"eval"`, "-scan": `"scan"`, "resetkeys": `"del"`, "resetchannels": `"publish"`, "off": "check of Redis at",
	} {
		err := run(t.Context(), startRedis(t, rules).URLFor("worker", password), io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), password) {
			t.Errorf("%s: got %v; want %s, and no password", rules, err, want)
		}
	}
}

func TestDeleteKeys_reaches_each_master_of_a_Cluster(t *testing.T) {
	t.Parallel()
	ctx, prefix := t.Context(), rand.Text()
	conn, err := redisstate.Connect(ctx, redisstate.Options{URL: redistest.SharedCluster(t).URL()})
	must(t, err)
	defer conn.Close()
	var names []string
	for _, tag := range "abc" { // one in each third of the hash slots
		name := fmt.Sprintf("%s:{%c}", prefix, tag)
		must(t, conn.Client().Set(ctx, name, "", 0).Err())
		names = append(names, name)
	}
	must(t, deleteKeys(ctx, conn.Client(), prefix))
	for _, name := range names {
		if n, err := conn.Client().Exists(ctx, name).Result(); n != 0 || err != nil {
			t.Errorf("%s: got %d keys, %v; want none", name, n, err)
		}
	}
}
