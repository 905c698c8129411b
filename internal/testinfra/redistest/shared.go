//go:build unix

package redistest

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// SharedEnv and SharedClusterEnv are the variables that pass a redis-server and a Cluster to all
// packages of a test run. They contain the ports, separated by commas.
const (
	SharedEnv        = "TEMPORAL_REDIS_TEST_SERVER"
	SharedClusterEnv = "TEMPORAL_REDIS_TEST_CLUSTER"
)

// Shared returns the redis-server that all tests of a run share. It has no password and no
// persistence. Each test uses its own namespace, cannot stop the server, and must not change
// its configuration. Without SharedEnv, the test gets its own server.
func Shared(tb testing.TB) *Server {
	tb.Helper()
	if os.Getenv(SharedEnv) == "" {
		return Start(tb)
	}
	return attach(tb, SharedEnv)[0]
}

// SharedCluster is Shared for a Cluster of three masters with a replica each.
func SharedCluster(tb testing.TB) *Cluster {
	tb.Helper()
	if os.Getenv(SharedClusterEnv) == "" {
		return StartCluster(tb)
	}
	return &Cluster{nodes: attach(tb, SharedClusterEnv)}
}

// attach returns the servers whose ports are in the variable. They count as closed, so that no test can stop them.
func attach(tb testing.TB, variable string) (servers []*Server) {
	tb.Helper()
	for text := range strings.SplitSeq(os.Getenv(variable), ",") {
		port, err := strconv.Atoi(text)
		if err != nil {
			tb.Fatalf("redistest: %s has %q; want ports", variable, text)
		}
		servers = append(servers, &Server{port: port, closed: true})
	}
	return servers
}
