//go:build integration

package main

import (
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
			wantFinding(t, found, "configs users", want, "the user default")
			_, found = runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")})
			wantFinding(t, found, "configs unknown", statusWarn, "not checked: whether the user default")
		})
	}
}
