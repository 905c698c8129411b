//go:build integration

package main

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestConfig_prints_configs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	store, err := redisstate.NewStore(server.Client(t), redisstate.Options{
		Namespace: keys.NamespaceFor("default"), Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	save := func(amount int) redisstate.Ref {
		refs, err := store.Set(t.Context(), redisstate.Entry{
			ID: "order-17/charge", Workflow: "order-17", Value: map[string]any{"amount": amount, "note": "<\u009b>"},
		})
		if err != nil {
			t.Fatal(err)
		}
		return refs[0]
	}
	old := save(7)
	save(42)

	const note = "  \"note\": \"<\\u009b>\"\n}\n"
	for name, test := range map[string]struct {
		args []string
		code int
		out  string
		err  string
	}{
		"by id":        {args: []string{"order-17/charge"}, out: "{\n  \"amount\": 42,\n" + note},
		"by reference": {args: []string{"order-17/charge@" + string(old.Digest)}, out: "{\n  \"amount\": 7,\n" + note},
		"an unknown id": {
			args: []string{"order-18/charge"}, code: exitFailed, err: `no config "order-18/charge" in the namespace temporal-redis:default`,
		},
		"of a workflow": {args: []string{"--workflow", "order-17"}, out: "ID               EXPIRES IN\norder-17/charge  "},
		"of an unknown workflow": {
			args: []string{"--workflow", "order-18"}, out: `the workflow "order-18" has no configs in the namespace temporal-redis:default`,
		},
		"by half a reference": {args: []string{"order-17/charge@sha256:12"}, code: exitFailed, err: "sha256"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, out, errs := runCLI(t, map[string]string{"REDIS_URL": server.URL()}, append([]string{"config"}, test.args...)...)
			if code != test.code || !strings.HasPrefix(out, test.out) || !strings.Contains(errs, test.err) {
				t.Errorf("got exit code %d, output %q, errors %q; want %d, %q, %q", code, out, errs, test.code, test.out, test.err)
			}
		})
	}
}
