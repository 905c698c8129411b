package main

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2/server"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// Newer versions of Redis refuse SUBSCRIBE when their memory is full.
func TestWatch_reports_that_Redis_is_out_of_memory(t *testing.T) {
	t.Parallel()
	redis := mini.Start(t)
	redis.Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
		if refused := strings.HasSuffix(command, "SUBSCRIBE"); !refused {
			return false
		}
		c.WriteError("OOM command not allowed when used memory > 'maxmemory'.")
		return true
	})
	code, _, errs := runCLI(t, map[string]string{"REDIS_URL": "redis://" + redis.Addr()}, "watch", "order-17", "--timeout", "3s")
	if code != exitFailed || !strings.Contains(errs, "OOM command not allowed when used memory") || strings.Contains(errs, "did not answer") {
		t.Errorf("got exit code %d, errors %q", code, errs)
	}
}
