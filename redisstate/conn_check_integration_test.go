//go:build integration

package redisstate_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// firewalled returns an address that answers no attempt to connect: a listener whose backlog is full.
func firewalled(t *testing.T) string {
	t.Helper()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	must(t, err)
	t.Cleanup(func() { _ = syscall.Close(socket) })
	must(t, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(t, syscall.Listen(socket, 1))
	bound, err := syscall.Getsockname(socket)
	must(t, err)
	addr := loopback.Address(bound.(*syscall.SockaddrInet4).Port)
	for {
		conn, err := net.DialTimeout("tcp", addr, 200*time.Millisecond)
		if err != nil {
			return addr
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
}

// inspectBriefly returns the error of an inspection that runs into its own timeout.
func inspectBriefly(t *testing.T, o redisstate.Options) error {
	t.Helper()
	conn, _ := newConn(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err := conn.Inspect(ctx)
	return err
}

func wantRemedy(t *testing.T, err, class error, remedy string) {
	t.Helper()
	if !errors.Is(err, class) || !strings.Contains(err.Error(), remedy) {
		t.Errorf("got %v; want %v with %q", err, class, remedy)
	}
}

func TestCheck_blames_the_network_and_not_TLS_for_a_host_that_drops_packets(t *testing.T) {
	t.Parallel()
	addr := firewalled(t)
	for _, scheme := range []string{"redis", "rediss", "rediss+cluster", "rediss+sentinel"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			err := inspectBriefly(t, redisstate.Options{URL: scheme + "://" + addr, SentinelMaster: "main"})
			wantRemedy(t, err, redisstate.ErrUnavailable, "nothing responds at "+addr+": check host and port, and that firewalls")
		})
	}
}

func TestCheck_tells_a_stopped_server_from_an_unreachable_one(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	must(t, server.Pause())
	wantRemedy(t, inspectBriefly(t, redisstate.Options{URL: server.URL()}), redisstate.ErrUnavailable, "accepted the connection but does not respond")
}

func TestCheck_names_an_unreachable_address_that_a_Cluster_announces(t *testing.T) {
	t.Parallel()
	announced := firewalled(t)
	host, port, _ := net.SplitHostPort(announced)
	busPort, err := loopback.Port()
	must(t, err)
	t.Cleanup(func() { loopback.Release(busPort) })
	_, bus, _ := net.SplitHostPort(loopback.Address(busPort))
	node := redistest.Start(t, redistest.WithConfig("cluster-enabled", "yes"), redistest.WithConfig("cluster-port", bus),
		redistest.WithConfig("cluster-announce-ip", host), redistest.WithConfig("cluster-announce-port", port))
	must(t, node.ControlClient(t).Do(t.Context(), "cluster", "addslotsrange", 0, 16383).Err())

	err = inspectBriefly(t, redisstate.Options{URL: "redis+cluster://" + node.Addr()})
	wantRemedy(t, err, redisstate.ErrUnavailable, "the Cluster announces the node "+announced)
}

func TestCheck_with_sentinels(t *testing.T) {
	t.Parallel()
	group := redistest.StartSentinel(t, redistest.WithPassword("for-data"), redistest.WithSentinelPassword("for-sentinels"))
	t.Run("names the variable of their password", func(t *testing.T) {
		for _, password := range []string{"", "for-data"} {
			err := inspectBriefly(t, redisstate.Options{URL: group.URL(), SentinelPassword: password})
			wantRemedy(t, err, redisstate.ErrDenied, "REDIS_SENTINEL_PASSWORD")
		}
	})
	t.Run("needs only the documented user", func(t *testing.T) {
		page, err := redistest.ReadACL("../docs/acl.md")
		must(t, err)
		_, rules, _ := strings.Cut(string(page), "    user watcher ")
		rules, _, _ = strings.Cut(rules, "\n")
		for _, sentinel := range group.Sentinels() {
			createUser(t, sentinel, "watcher", strings.Fields(rules)...)
		}
		must(t, inspectBriefly(t, redisstate.Options{URL: group.URL(), SentinelUsername: "watcher", SentinelPassword: "SECRET", ClientName: "named"}))
	})
	t.Run("lets a client of go-redis hear of failovers as that user", func(t *testing.T) {
		sentinel := group.Sentinels()[0]
		own := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: redistest.SentinelMaster, SentinelAddrs: []string{sentinel.Addr()},
			SentinelUsername: "watcher", SentinelPassword: "SECRET", Password: "for-data",
		})
		defer own.Close()
		must(t, own.Ping(t.Context()).Err())
		control := sentinel.ControlClient(t)
		testinfra.Eventually(t, "the client has subscribed to both of its channels", func() bool {
			return strings.Contains(control.ClientList(t.Context()).Val(), " sub=2 ")
		})
	})
	t.Run("says that a failover is about to start", func(t *testing.T) {
		primary, err := group.Primary(t.Context())
		must(t, err)
		for _, node := range group.Nodes() { // so that none is promoted before the check
			must(t, node.Pause())
		}
		err = inspectBriefly(t, redisstate.Options{URL: group.URL(), SentinelUsername: "watcher", SentinelPassword: "SECRET"})
		wantRemedy(t, err, redisstate.ErrUnavailable, "the sentinels cannot reach the master "+primary.Addr()+" either")
	})
}
