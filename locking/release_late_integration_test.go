//go:build integration

package locking

import (
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// The plugin's clients reset a connection that has timed out.
func TestRelease_frees_the_lock_although_its_connection_is_reset(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	options := server.Options()
	options.ReadTimeout, options.MaxRetries = time.Second, -1
	client := redisdial.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	lease := acquire(t, openOn(t, longLeases, client), "r")

	must(t, server.Pause())
	err := lease.Release(t.Context())
	must(t, server.Resume())
	wantErr(t, err, ErrUnavailable)
	awaitNoLocks(t, server)
}
