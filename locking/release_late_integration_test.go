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

func TestForceRelease_works_in_a_full_Redis(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	acquire(t, m, "r")
	held, err := m.List(t.Context())
	must(t, err)
	runCommand(t, s[0], "config", "set", "maxmemory", "1")
	must(t, m.ForceRelease(t.Context(), held[0]))
	wantErr(t, m.ForceRelease(t.Context(), held[0]), ErrNotHeld)
}
