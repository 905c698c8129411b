//go:build integration

package main

import (
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestDoctor_warns_of_a_user_default_that_cannot_load_the_append_only_file(t *testing.T) {
	t.Parallel()
	for rule, want := range map[string]status{
		"~* &* +@all": statusOK, "~temporal-redis:* +@write": statusOK, "-@all": statusWarn, "~other:* +@all": statusWarn, "~* +@all -zadd": statusWarn,
	} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithPersistence(),
				documentedUser(t, "worker"), documentedUser(t, "admin"), redistest.WithUser("default", "off", rule))
			_, found := runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("admin", "SECRET")})
			wantFinding(t, found, "configs users", want, `the ACL user "default"`)
			code, out, errs := runCLI(t, map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")}, "doctor", "--json")
			if code != exitOK || strings.Contains(out, "the ACL user") || !strings.Contains(errs, "note: not checked: whether the permissions") {
				t.Errorf("as worker: got exit code %d, output %s, errors %q; want a note, and no finding", code, out, errs)
			}
		})
	}
}
