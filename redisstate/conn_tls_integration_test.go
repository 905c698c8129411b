//go:build integration

package redisstate_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestCheck_names_the_cause_of_TLS_errors(t *testing.T) {
	t.Parallel()
	encrypted, mutual, plain := redistest.Start(t, redistest.WithTLS()), redistest.Start(t, redistest.WithMutualTLS()), redistest.Start(t)
	trusted := redisstate.TLSOptions{CAFile: encrypted.Certificates().CAFile}
	elsewhere := redisstate.TLSOptions{CAFile: trusted.CAFile, ServerName: "elsewhere.example"}
	for name, test := range map[string]struct {
		o       redisstate.Options
		want    error
		message string
	}{
		"unknown certificate authority": {redisstate.Options{URL: encrypted.URL()}, redisstate.ErrDenied, "certificate"},
		"wrong server name":             {redisstate.Options{URL: encrypted.URL(), TLS: elsewhere}, redisstate.ErrDenied, "REDIS_TLS_SERVER_NAME or Options.TLS.ServerName"},
		"no client certificate": {
			redisstate.Options{URL: mutual.URL(), TLS: redisstate.TLSOptions{CAFile: mutual.Certificates().CAFile}}, redisstate.ErrDenied, "certificate",
		},
		// A server without TLS waits for the rest of what it reads as a command.
		"TLS to a plain server": {
			redisstate.Options{URL: "rediss://" + plain.Addr(), DialTimeout: time.Second}, redisstate.ErrUnavailable, "does this port speak TLS? else use redis://",
		},
		"plain to a TLS server": {redisstate.Options{URL: "redis://" + encrypted.Addr()}, redisstate.ErrUnavailable, "does this port want TLS? then use rediss://"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, _ := newConn(t, test.o)
			if err := conn.Check(t.Context()); !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.message) {
				t.Fatalf("got %v; want %v with %q", err, test.want, test.message)
			}
		})
	}
}
