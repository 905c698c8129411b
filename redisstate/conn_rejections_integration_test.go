//go:build integration

package redisstate

import (
	"errors"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestConn_reports_that_Redis_has_too_many_clients(t *testing.T) {
	t.Parallel()
	for _, password := range []string{"", "secret"} {
		server := redistest.Start(t, redistest.WithPassword(password), redistest.WithUnixSocket())
		must(t, server.ControlClient(t).ConfigSet(t.Context(), "maxclients", "1").Err())
		for _, url := range []string{server.URL(), server.UnixURL(), "redis+cluster://" + server.Addr()} {
			conn := connectQuietly(t, Options{URL: url, Password: password, MaxRetries: -1})
			conn.Health().Start()
			if err := conn.Check(t.Context()); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "raise its maxclients") {
				t.Errorf("%s: got %v; want ErrUnavailable with the remedy", url, err)
			}
			testinfra.Eventually(t, "the reason is known", func() bool { return conn.Health().Status().Reason == "clients" })
		}
	}
}

func TestConn_does_not_take_a_wrong_database_or_a_huge_value_for_an_outage(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithConfig("proto-max-bulk-len", "1mb"))
	for _, err := range []error{
		connectQuietly(t, Options{URL: "redis://" + server.Addr() + "/99"}).Check(t.Context()),
		opSessionSet.wrap(t.Context(), connectQuietly(t, Options{URL: server.URL()}).Client().SetRange(t.Context(), "a", 2<<20, "x").Err()),
	} {
		if err == nil || errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v; want a permanent error", err)
		}
	}
}
