//go:build unix

package redistest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// Server is a redis-server process. Its methods are safe for concurrent use.
type Server struct {
	settings settings
	dir      string
	port     int

	mu      sync.Mutex
	process *procs.Process // nil while the server is down
	closed  bool
}

// Start runs a server until the test ends. If the test fails, it logs the end of the server's log.
func Start(tb testing.TB, opts ...Option) *Server {
	tb.Helper()
	server, err := Run(tb.Context(), scratch(tb), opts...)
	if err != nil {
		tb.Fatal(err)
	}
	stopAtEnd(tb, server)
	return server
}

// scratch creates a directory with a short path, and removes it after the test.
func scratch(tb testing.TB) string {
	tb.Helper()
	dir, err := os.MkdirTemp("", "redistest-") //nolint:usetesting // a long test name makes a path too long for a socket
	if err != nil {
		tb.Fatalf("redistest: create directory: %v", err)
	}
	tb.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func stopAtEnd(tb testing.TB, servers ...*Server) {
	tb.Helper()
	tb.Cleanup(func() {
		closeAll(servers)
		if tb.Failed() {
			for _, s := range servers {
				tb.Logf("end of the log of redis-server on %s:\n%s", s.Addr(), procs.Tail(s.logFile()))
			}
		}
	})
}

func closeAll(servers []*Server) {
	var all sync.WaitGroup
	for _, s := range servers {
		if s != nil {
			all.Go(s.Close)
		}
	}
	all.Wait()
}

// Run runs a server outside a test. The server keeps its files in dir, which must exist. ctx limits only the start.
// The server runs until Close, or until this process exits.
func Run(ctx context.Context, dir string, opts ...Option) (*Server, error) {
	configured, err := configure(dir, opts)
	if err != nil {
		return nil, err
	}
	return run(ctx, dir, configured)
}

func run(ctx context.Context, dir string, configured settings) (*Server, error) {
	s := &Server{dir: dir, settings: configured}
	_, err := loopback.Listen(func(port int) error {
		s.port = port
		if err := s.writeConfig(); err != nil {
			return err
		}
		return s.launch(ctx)
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// launch starts the process and waits until it responds.
func (s *Server) launch(ctx context.Context) error {
	program, err := exec.LookPath("redis-server")
	if err != nil {
		return errors.New("redistest: no redis-server on PATH: run `make deps-test`")
	}
	client := redis.NewClient(s.controlOptions())
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	command := procs.Command{
		Path: program,
		Args: append([]string{filepath.Join(s.dir, configName)}, s.settings.arguments...),
		Dir:  s.dir,
		Env:  []string{"LC_ALL=C"},
	}
	answers := func(ctx context.Context) error {
		// Dial first: go-redis would wait 100 ms between two attempts.
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.Addr())
		if err != nil {
			return err
		}
		_ = conn.Close()
		return client.Ping(ctx).Err()
	}
	s.process, err = procs.StartServer(ctx, command, s.logFile(), answers)
	return err
}

// Kill kills the server, as a crash would. It does nothing if the server is down.
func (s *Server) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kill()
}

// kill kills the server. The caller holds the mutex.
func (s *Server) kill() {
	if s.process != nil {
		s.process.Kill()
		s.process = nil
	}
}

// killed reports whether the server was killed, and not started again.
func (s *Server) killed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.process == nil && !s.closed
}

// Restart starts the server again on its port and directory, and waits until it responds. It kills the server first
// if it is running. ctx limits the wait.
func (s *Server) Restart(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errors.New("redistest: restart after Close")
	}
	s.kill()
	return s.launch(ctx)
}

// MustRestart is Restart for tests.
func (s *Server) MustRestart(tb testing.TB) {
	tb.Helper()
	if err := s.Restart(tb.Context()); err != nil {
		tb.Fatal(err)
	}
}

// Pause stops the process with SIGSTOP: it keeps its connections and does not respond.
func (s *Server) Pause() error { return s.signal(syscall.SIGSTOP) }

// Resume continues a paused server.
func (s *Server) Resume() error { return s.signal(syscall.SIGCONT) }

func (s *Server) signal(signal syscall.Signal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.process == nil {
		return fmt.Errorf("redistest: signal %s: the server is down", signal)
	}
	return s.process.Signal(signal)
}

// Close stops the server for good and releases its port.
func (s *Server) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kill()
	if !s.closed {
		s.closed = true
		loopback.Release(s.port)
	}
}

// Addr returns host:port.
func (s *Server) Addr() string { return loopback.Address(s.port) }

// Port returns the TCP port, with or without TLS.
func (s *Server) Port() int { return s.port }

// Certificates returns the certificates of WithTLS and WithMutualTLS, or nil.
func (s *Server) Certificates() *Certificates { return s.settings.certificates }

// URL returns a redis:// or rediss:// URL for the default user, with its password.
func (s *Server) URL() string { return s.URLFor("", s.settings.password) }

// URLFor returns the server's URL with the credentials of another user.
func (s *Server) URLFor(user, password string) string {
	return s.settings.url(user, password, url.URL{Host: s.Addr(), Path: "/0"})
}

// UnixURL returns a unix:// URL for the default user, with its password.
func (s *Server) UnixURL() string {
	u := url.URL{Scheme: "unix", Path: s.socket(), User: url.UserPassword("", s.settings.password)}
	return u.String()
}

func (s *Server) socket() string { return filepath.Join(s.dir, "redis.sock") }

func (s *Server) logFile() string { return filepath.Join(s.dir, "redis.log") }
