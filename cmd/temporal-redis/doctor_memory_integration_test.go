//go:build integration

package main

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// The workers' user may not measure others' keys.
func TestDoctor_names_what_takes_the_memory_and_what_helps(t *testing.T) {
	t.Parallel()
	for key, remedy := range map[string]string{
		"temporal-redis:default:payloads:config:1":       "ExternalPayloads.TTL",
		"temporal-redis:default:config:1":                "REDIS_TTL",
		"temporal-redis:default:events:{workflow:1}:log": "Events.Retention",
		"shop:page": "a Redis of its own",
	} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, documentedUser(t, "worker"))
			if err := server.ControlClient(t).Set(t.Context(), key, make([]byte, 3<<20), 0).Err(); err != nil {
				t.Fatal(err)
			}
			_, found := runDoctor(t, map[string]string{"REDIS_URL": server.URLFor("worker", "SECRET")})
			wantFinding(t, found, "configs keys", statusOK, remedy)
		})
	}
}
