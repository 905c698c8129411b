package main

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
)

func TestNamespace_warns_once_if_it_names_a_Temporal_namespace(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	for _, prefix := range []string{"temporal-redis:orders", "temporal-redis:shop", "shop"} {
		if _, err := server.ZAdd(prefix+":active", 1, "workflow"); err != nil {
			t.Fatal(err)
		}
	}
	for command, want := range map[string]struct{ warnings, code int }{
		"locks --namespace default":                 {warnings: 1},
		"locks release a --yes --namespace default": {warnings: 1, code: exitFailed},
		"limits --json --namespace orders":          {warnings: 1},
		"limits reset a --namespace orders":         {warnings: 1},
		"config --workflow w --namespace orders":    {warnings: 1},
		"config a --namespace default":              {warnings: 1, code: exitFailed},
		"locks --namespace shop":                    {},
		"locks --namespace idle":                    {},
		"locks":                                     {},
	} {
		code, _, errs := runCLI(t, map[string]string{"REDIS_URL": "redis://" + server.Addr()}, strings.Fields(command)...)
		if code != want.code || strings.Count(errs, "use --temporal-namespace") != want.warnings {
			t.Errorf("%s: got exit code %d and %q; want %+v", command, code, errs, want)
		}
	}
}
