//go:build integration && failover

package failover

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// server is a Redis server or a sentinel that an operator has started.
type server struct {
	*procs.Process
	o       *operator
	command procs.Command
	port    int
	addr    string
	admin   *redis.Client
}

// start runs a block of the runbook n times, each time with another port and another copy of the files.
func (o *operator) start(n int, title string, block int, variables ...string) (started servers) {
	o.Helper()
	commands := strings.Replace(printed(o.T, runbook, title, block), "redis-server", "exec redis-server", 1) // so that signals reach it
	for range n {
		port := o.freePort()
		s := &server{o: o, port: port, addr: loopback.Address(port), command: procs.Command{
			Path: "/bin/sh", Args: []string{"-uc", commands}, Dir: o.TempDir(),
			Env: append(o.environment(variables), "IP=127.0.0.1", fmt.Sprint("PORT=", port)),
		}}
		must(o.T, os.CopyFS(s.command.Dir, os.DirFS(o.dir)))
		s.admin = redis.NewClient(&redis.Options{Addr: s.addr, Username: "admin", Password: o.passwords["admin"], Protocol: 2})
		s.launch()
		o.Cleanup(s.close)
		started = append(started, s)
	}
	return started
}

func (o *operator) freePort() int {
	port, err := loopback.Port()
	must(o.T, err)
	o.Cleanup(func() { loopback.Release(port) })
	return port
}

func (s *server) launch() {
	s.o.Helper()
	ctx, cancel := context.WithTimeout(s.o.Context(), time.Minute)
	defer cancel()
	process, err := procs.StartServer(ctx, s.command, s.logFile(), func(context.Context) error { return s.dial() })
	must(s.o.T, err)
	s.Process = process
	s.await("PONG", "ping")
}

func (s *server) dial() error {
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (s *server) close() {
	_ = s.admin.Close()
	s.Kill()
	if s.o.Failed() {
		s.o.Logf("end of the log of %s:\n%s", s.addr, procs.Tail(s.logFile()))
	}
}

func (s *server) logFile() string { return filepath.Join(s.command.Dir, "redis.log") }

// do returns the reply to a command as text.
func (s *server) do(command ...any) string {
	s.o.Helper()
	reply, err := s.admin.Do(s.o.Context(), command...).Result()
	must(s.o.T, err)
	return fmt.Sprint(reply)
}

// replies reports whether the reply to a command contains a text.
func (s *server) replies(text string, command ...any) bool {
	return strings.Contains(fmt.Sprint(s.admin.Do(s.o.Context(), command...).Val()), text)
}

func (s *server) await(text string, command ...any) {
	s.o.Helper()
	testinfra.Eventually(s.o, fmt.Sprint(s.addr, " replies with ", text), func() bool { return s.replies(text, command...) })
}

func (s *server) awaitExit() {
	s.o.Helper()
	testinfra.Eventually(s.o, s.addr+" has exited", func() bool { return s.Signal(0) != nil })
}

// restartAsReplica restarts a master whose failover has started.
func (s *server) restartAsReplica() {
	s.o.Helper()
	s.o.follow("Restart a master", 2, "OLD_MASTER="+s.addr)
	s.awaitExit()
	s.launch()
	s.await("master_link_status:up", "info")
}

type servers []*server

func (all servers) join(separator string) string {
	var addrs []string
	for _, s := range all {
		addrs = append(addrs, s.addr)
	}
	return strings.Join(addrs, separator)
}

// find waits for a server whose reply to a command contains a text.
func (all servers) find(text string, command ...any) *server {
	var i int
	testinfra.Eventually(all[0].o, "a server replies with "+text, func() bool {
		i = slices.IndexFunc(all, func(s *server) bool { return s.replies(text, command...) })
		return i >= 0
	})
	return all[i]
}

func (all servers) replicaOf(master *server) *server {
	return all.find(fmt.Sprint("master_port:", master.port), "info")
}

// wantNoDenials fails if the rules of a user lack something.
func (all servers) wantNoDenials() {
	for _, s := range all {
		if log := s.do("acl", "log"); log != "[]" {
			s.o.Errorf("%s has denied %s", s.addr, log)
		}
	}
}
