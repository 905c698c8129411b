//go:build integration

package redisstate_test

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestCheck_names_the_cause_of_TLS_errors(t *testing.T) {
	t.Parallel()
	plain := redistest.Start(t)
	encrypted := redistest.Start(t, redistest.WithTLS())
	mutual := redistest.Start(t, redistest.WithMutualTLS())
	trusted := redisstate.TLSOptions{CAFile: encrypted.Certificates().CAFile}
	elsewhere := redisstate.TLSOptions{CAFile: trusted.CAFile, ServerName: "elsewhere.example"}
	for name, test := range map[string]struct {
		o       redisstate.Options
		want    error
		message string
	}{
		"unknown certificate authority": {redisstate.Options{URL: encrypted.URL()}, redisstate.ErrDenied, "certificate"},
		"wrong server name": {
			redisstate.Options{URL: encrypted.URL(), TLS: elsewhere}, redisstate.ErrDenied, "REDIS_TLS_SERVER_NAME or the option TLS.ServerName",
		},
		"no client certificate": {
			redisstate.Options{URL: mutual.URL(), TLS: redisstate.TLSOptions{CAFile: mutual.Certificates().CAFile}}, redisstate.ErrDenied, "certificate",
		},
		// A server without TLS waits for the rest of what it reads as a command.
		"TLS to a plain server": {
			redisstate.Options{URL: "rediss://" + plain.Addr(), DialTimeout: redisstate.DefaultDialTimeout, MaxRetries: -1}, redisstate.ErrUnavailable,
			"if this port does not use TLS, use redis://, and if REDIS_TLS_ENABLED is true, also set REDIS_TLS=false",
		},
		"plain to a TLS server": {
			redisstate.Options{URL: "redis://" + encrypted.Addr()}, redisstate.ErrUnavailable, "if this port requires TLS, use rediss://",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// On a busy machine, a timeout would hide the cause.
			test.o.DialTimeout = cmp.Or(test.o.DialTimeout, time.Minute)
			test.o.ReadTimeout, test.o.WriteTimeout = time.Minute, time.Minute
			conn, _ := newConn(t, test.o)
			conn.Client().AddHook(redistest.OnCommand(withoutDeadline))
			wantRemedy(t, conn.Check(t.Context()), test.want, test.message)
		})
	}
}

// withoutDeadline frees a command from the deadline of its context.
func withoutDeadline(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
	return send(context.WithoutCancel(ctx), cmd)
}

// install writes a server's certificate, key and authority over the files of a client, with a byte-order mark.
func install(t *testing.T, from *redistest.Certificates, to redisstate.TLSOptions) {
	t.Helper()
	for target, source := range map[string]string{to.CAFile: from.CAFile, to.CertFile: from.ClientCertFile, to.KeyFile: from.ClientKeyFile} {
		content, err := os.ReadFile(source)
		must(t, err)
		must(t, os.WriteFile(target, append([]byte("\uFEFF"), content...), 0o600))
	}
}

// Promise: new-certificate
func TestConnections_use_replaced_certificates(t *testing.T) {
	t.Parallel()
	before, after := redistest.Start(t, redistest.WithMutualTLS()), redistest.Start(t, redistest.WithMutualTLS())
	proxy := faultproxy.Start(t, before.Addr())
	dir := t.TempDir()
	files := redisstate.TLSOptions{CAFile: dir + "/ca", CertFile: dir + "/cert", KeyFile: dir + "/key"}
	install(t, before.Certificates(), files)
	// With this IdleTimeout, each check opens a new connection.
	conn, log := newConn(t, redisstate.Options{URL: "rediss://" + proxy.Addr(), TLS: files, IdleTimeout: time.Nanosecond})
	must(t, conn.Check(t.Context()))

	must(t, os.WriteFile(files.KeyFile, []byte("half written"), 0o600))
	for range 3 {
		must(t, conn.Check(t.Context()))
	}
	if got := strings.Count(log.String(), "TLS files are unusable"); got != 1 {
		t.Errorf("got %d warnings of the unusable key; want 1", got)
	}

	proxy.Redirect(after.Addr())
	wantRemedy(t, conn.Check(t.Context()), redisstate.ErrDenied, "certificate")
	install(t, after.Certificates(), files)
	must(t, conn.Check(t.Context()))
}

// A rotation of the CA starts with a bundle that has both the old and the new one.
func TestTLS_trusts_an_authority_that_is_appended_to_the_bundle(t *testing.T) {
	t.Parallel()
	before, after := redistest.Start(t, redistest.WithMutualTLS()), redistest.Start(t, redistest.WithMutualTLS())
	old, err := os.ReadFile(before.Certificates().CAFile)
	must(t, err)
	renewed := after.Certificates()
	added, err := os.ReadFile(renewed.CAFile)
	must(t, err)
	files := redisstate.TLSOptions{CAFile: t.TempDir() + "/ca", CertFile: renewed.ClientCertFile, KeyFile: renewed.ClientKeyFile}
	must(t, os.WriteFile(files.CAFile, old, 0o600))
	conn, _ := newConn(t, redisstate.Options{URL: "rediss://" + after.Addr(), TLS: files})

	must(t, os.WriteFile(files.CAFile, slices.Concat(old, added), 0o600))
	must(t, conn.Check(t.Context()))
}
