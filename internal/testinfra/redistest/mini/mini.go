// Package mini starts embedded servers that tests can stop and start again.
//
// If the operating system chose a server's port, an outgoing connection could take that port while the server is
// stopped, and the restart would fail. So this package uses ports that are reserved across all test processes.
//
// For locks, expiry and failover use package redistest: miniredis proves nothing about them.
package mini

import (
	"errors"
	"syscall"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
)

// Start runs an empty server until the test ends. Its clock moves only by FastForward.
func Start(tb testing.TB) *miniredis.Miniredis {
	tb.Helper()
	var server *miniredis.Miniredis
	port, err := loopback.Listen(func(port int) error {
		server = miniredis.NewMiniRedis()
		return server.StartAddr(loopback.Address(port))
	})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		server.Close()
		loopback.Release(port)
	})
	return server
}

// Restart starts a stopped server again on its port. It waits until the port is free, because a child
// process that was forked before the stop has a copy of the listener until its exec.
//
// miniredis accepts connections before it knows its commands. Until then it returns LOADING,
// like redis-server, and not the error for an unknown command.
func Restart(tb testing.TB, server *miniredis.Miniredis) {
	tb.Helper()
	server.SetError("LOADING Redis is loading the dataset in memory")
	defer server.SetError("")
	var err error
	testinfra.Eventually(tb, "the server's port is free", func() bool {
		err = server.Restart()
		return !errors.Is(err, syscall.EADDRINUSE)
	})
	testinfra.Must(tb, err)
}
