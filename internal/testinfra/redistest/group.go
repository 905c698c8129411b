//go:build unix

package redistest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// replicating makes replicas sync at once, and without files.
func replicating(s settings) []string {
	lines := []string{"repl-diskless-sync yes", "repl-diskless-sync-delay 0", "repl-diskless-load swapdb", "repl-ping-replica-period 1"}
	if s.tls != tlsOff {
		lines = append(lines, "tls-replication yes", "tls-cluster yes")
	}
	if s.password != "" {
		lines = append(lines, directive("masterauth", s.password))
	}
	return lines
}

// runGroup starts a server for each of the settings, in directories below dir. If one fails, it
// stops all.
func runGroup(ctx context.Context, dir string, members []settings) ([]*Server, error) {
	servers, errs := make([]*Server, len(members)), make([]error, len(members))
	var all sync.WaitGroup
	for i, member := range members {
		all.Go(func() {
			place, err := os.MkdirTemp(dir, "node-")
			if err == nil {
				servers[i], err = run(ctx, place, member)
			}
			errs[i] = err
		})
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		closeAll(servers)
		return nil, err
	}
	return servers, nil
}

// until calls reached until it returns no error, for at most 30 s.
func until(ctx context.Context, what string, reached func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		err := reached()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("redistest: waiting for %s: %w: %w", what, ctx.Err(), err)
		}
	}
}

// inStep waits until n replicas have the writes that the server has now.
func (s *Server) inStep(ctx context.Context, n int) error {
	var want int64 = -1
	return until(ctx, "replicas in step", func() error {
		now, err := s.info(ctx, "replication")
		if err != nil {
			return err
		}
		if want < 0 && now["role"] == "master" {
			want, err = strconv.ParseInt(now["master_repl_offset"], 10, 64)
			if err != nil {
				return err
			}
		}
		reached := 0
		for i := range n {
			replica := now["slave"+strconv.Itoa(i)]
			_, offset, _ := strings.Cut(replica, "offset=")
			offset, _, _ = strings.Cut(offset, ",")
			if has, err := strconv.ParseInt(offset, 10, 64); err == nil && has >= want && strings.Contains(replica, "state=online") {
				reached++
			}
		}
		if now["role"] != "master" || reached < n {
			return fmt.Errorf("%s is a %s with %d replicas in step", s.Addr(), now["role"], reached)
		}
		return nil
	})
}

func addresses(servers []*Server) string {
	var list []string
	for _, s := range servers {
		list = append(list, s.Addr())
	}
	return strings.Join(list, ",")
}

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

// each calls do for all servers one after the other, with a client of the user with all rights.
func each(servers []*Server, do func(i int, client *redis.Client) error) error {
	for i, s := range servers {
		if err := s.control(func(client *redis.Client) error { return do(i, client) }); err != nil {
			return err
		}
	}
	return nil
}
