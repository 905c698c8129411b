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
	"time"

	"github.com/redis/go-redis/v9"
)

// replicationDirectives returns the directives with which replicas sync immediately, and without files.
func replicationDirectives(s settings) []string {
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
	servers := make([]*Server, len(members))
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, member := range members {
		all.Go(func() { servers[i], errs[i] = runBelow(ctx, dir, member) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		closeAll(servers)
		return nil, err
	}
	return servers, nil
}

func runBelow(ctx context.Context, parent string, configured settings) (*Server, error) {
	dir, err := os.MkdirTemp(parent, "node-")
	if err != nil {
		return nil, err
	}
	return run(ctx, dir, configured)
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

// hasReached reports whether a replica is online and has reached the replication offset want. replica is its line in
// the master's INFO, such as "ip=127.0.0.1,port=6380,state=online,offset=14,lag=0".
func hasReached(replica string, want int64) bool {
	_, rest, _ := strings.Cut(replica, "offset=")
	number, _, _ := strings.Cut(rest, ",")
	offset, err := strconv.ParseInt(number, 10, 64)
	return err == nil && offset >= want && strings.Contains(replica, "state=online")
}

func addresses(servers []*Server) string {
	var list []string
	for _, s := range servers {
		list = append(list, s.Addr())
	}
	return strings.Join(list, ",")
}

// each calls do for each server in turn, with a client that has all ACL permissions. It stops at the first error.
func each(servers []*Server, do func(i int, client *redis.Client) error) error {
	for i, s := range servers {
		err := s.control(func(client *redis.Client) error { return do(i, client) })
		if err != nil {
			return err
		}
	}
	return nil
}
