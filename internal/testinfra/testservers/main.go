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
	environment, stop, err := start(ctx, dir)
	defer stop()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), environment...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd.Run()
}

// portsEach is how many ports a checkout prefers: a redis-server, six nodes and Temporal.
const portsEach = 8

// start starts all servers. stop stops those that run, also after an error.
func start(ctx context.Context, dir string) (environment []string, stop func(), err error) {
	var (
		server   *redistest.Server
		cluster  *redistest.Cluster
		temporal *devserver.Server
	)
	stop = func() {
		if server != nil {
			server.Close()
		}
		if cluster != nil {
			cluster.Close()
		}
		if temporal != nil {
			temporal.Stop()
		}
	}
	checkout, err := os.Getwd()
	if err != nil {
		return nil, stop, err
	}
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(checkout))
	loopback.Prefer(int(hash.Sum32()), portsEach)

	address, err := loopback.Port() // released with this process
	if err != nil {
		return nil, stop, err
	}
	server, err = redistest.Run(ctx, dir)
	if err != nil {
		return nil, stop, err
	}
	var errs [2]error
	var both sync.WaitGroup
	both.Go(func() { cluster, errs[0] = redistest.RunCluster(ctx, dir) })
	both.Go(func() {
		temporal, errs[1] = devserver.Start(ctx, nil, func(o *testsuite.DevServerOptions) { o.ClientOptions.HostPort = loopback.Address(address) })
	})
	both.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, stop, err
	}
	var nodes []string
	for _, node := range cluster.Nodes() {
		nodes = append(nodes, strconv.Itoa(node.Port()))
	}
	slices.Sort(nodes) // they have started in any order
	return []string{
		redistest.SharedEnv + "=" + strconv.Itoa(server.Port()),
		redistest.SharedClusterEnv + "=" + strings.Join(nodes, ","),
		devserver.AddrEnv + "=" + temporal.Addr(),
	}, stop, nil
}
