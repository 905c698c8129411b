//go:build unix

// Command testservers starts the servers that the integration tests share, runs a command whose
// environment has their addresses, and stops them:
//
//	testservers go test -tags integration ./...
//
// Its exit code is the command's. The addresses of a checkout are the same in each run, if they are
// free, so that Go need not repeat tests whose code has not changed.
package main

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"go.temporal.io/sdk/testsuite"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(max(exit.ExitCode(), 1))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testservers:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, command []string) error {
	if len(command) == 0 {
		return errors.New("usage: testservers COMMAND [arguments]")
	}
	dir, err := os.MkdirTemp("", "testservers-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	var shared servers
	defer shared.stop()
	if err := shared.start(ctx, dir); err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), shared.environment()...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd.Run()
}

// servers are the shared servers. Each is nil until it has started.
type servers struct {
	redis    *redistest.Server
	cluster  *redistest.Cluster
	temporal *devserver.Server
}

// start starts all servers. Call stop even after an error.
func (s *servers) start(ctx context.Context, dir string) error {
	if err := preferPortsOfThisCheckout(); err != nil {
		return err
	}
	temporalPort, err := loopback.Port() // the port stays reserved until this process exits
	if err != nil {
		return err
	}
	s.redis, err = redistest.Run(ctx, dir)
	if err != nil {
		return err
	}

	onItsPort := func(o *testsuite.DevServerOptions) { o.ClientOptions.HostPort = loopback.Address(temporalPort) }
	var clusterErr, temporalErr error
	var starting sync.WaitGroup
	starting.Go(func() { s.cluster, clusterErr = redistest.RunCluster(ctx, dir) })
	starting.Go(func() {
		defer devserver.RaisePriority()()
		s.temporal, temporalErr = devserver.Start(ctx, nil, onItsPort)
	})
	starting.Wait()
	return errors.Join(clusterErr, temporalErr)
}

func preferPortsOfThisCheckout() error {
	const ports = 8 // Temporal, a redis-server and six nodes
	checkout, err := os.Getwd()
	if err != nil {
		return err
	}
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(checkout))
	loopback.Prefer(int(hash.Sum32()), ports)
	return nil
}

// environment returns the variables through which tests find the servers.
func (s *servers) environment() []string {
	var nodes []string
	for _, node := range s.cluster.Nodes() {
		nodes = append(nodes, strconv.Itoa(node.Port()))
	}
	slices.Sort(nodes) // the nodes start in any order, and a changing value would defeat Go's test cache
	return []string{
		redistest.SharedEnv + "=" + strconv.Itoa(s.redis.Port()),
		redistest.SharedClusterEnv + "=" + strings.Join(nodes, ","),
		devserver.AddrEnv + "=" + s.temporal.Addr(),
	}
}

func (s *servers) stop() {
	if s.redis != nil {
		s.redis.Close()
	}
	if s.cluster != nil {
		s.cluster.Close()
	}
	if s.temporal != nil {
		s.temporal.Stop()
	}
}
