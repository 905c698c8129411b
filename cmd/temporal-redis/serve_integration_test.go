//go:build integration

package main

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/clitest"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestServe_warns_of_TLS_without_a_token(t *testing.T) {
	t.Parallel()
	cert, key := selfSigned(t)
	withTLS := []string{"--tls-cert", clitest.ConfigFile(t, string(cert)), "--tls-key", clitest.ConfigFile(t, string(key))}
	for name, test := range map[string]struct {
		flags []string
		token string
		warns bool
	}{
		"only TLS":        {flags: withTLS, warns: true},
		"TLS and a token": {flags: withTLS, token: "C4n4ry"},
		"neither":         {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := newEventPublisher(t).env()
			env[tokenVariable] = test.token
			args := append([]string{"serve", "--listen", "127.0.0.1:0"}, test.flags...)
			var out, warnings telemetrytest.Log
			var serving sync.WaitGroup
			defer serving.Wait()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			serving.Go(func() { run(ctx, args, cli.Streams{Out: &out, Err: &warnings}, clitest.LookupIn(env)) })
			testinfra.Eventually(t, "the server listens", func() bool { return out.String() != "" }, warnings.String)
			if got := warnings.String(); strings.Contains(got, "can read all workflows") != test.warns {
				t.Errorf("got %q; want a warning: %v", got, test.warns)
			}
		})
	}
}
