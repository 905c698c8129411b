//go:build unix

// Package pgtest runs PostgreSQL servers for tests and benchmarks, each with a free loopback port
// and a directory of its own.
package pgtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
)

// Server is a running PostgreSQL.
type Server struct {
	bin     string
	dir     string
	port    int
	process *procs.Process
}

// Start runs a server until the test ends. If the test fails, it logs the end of the server's log.
func Start(tb testing.TB) *Server {
	tb.Helper()
	server, err := Run(tb.Context())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if tb.Failed() {
			tb.Logf("end of the log of PostgreSQL:\n%s", procs.Tail(server.file("log")))
		}
		server.Close()
	})
	return server
}

// Run creates a database cluster and starts its server. Unlike Start, it needs no test. ctx limits only the
// start. The server runs until Close, which removes its directory, or until this process exits.
func Run(ctx context.Context) (*Server, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	bin, err := programs()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "pgtest-")
	if err != nil {
		return nil, fmt.Errorf("pgtest: create directory: %w", err)
	}

	s := &Server{bin: bin, dir: dir}
	if err := s.start(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Server) start(ctx context.Context) error {
	account, err := s.handOver()
	if err != nil {
		return err
	}

	initdb := exec.CommandContext(ctx, filepath.Join(s.bin, "initdb"), "-D", s.file("data"), "-U", "postgres",
		"-A", "trust", "-E", "UTF8", "--locale", "C", "--no-sync")
	initdb.Dir = s.dir
	initdb.Env = environ()
	initdb.SysProcAttr = &syscall.SysProcAttr{Credential: account}
	if output, err := initdb.CombinedOutput(); err != nil {
		return fmt.Errorf("pgtest: initdb: %w\n%s", err, output)
	}

	_, err = loopback.Listen(func(port int) error {
		s.port = port
		return s.launch(ctx, account)
	})
	return err
}

// programs returns the directory of the PostgreSQL binaries. It prefers the newest version from Debian's packages,
// which are not on PATH, and otherwise searches PATH.
func programs() (string, error) {
	if found, _ := filepath.Glob("/usr/lib/postgresql/[1-9][0-9]/bin/postgres"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1]), nil
	}
	path, err := exec.LookPath("postgres")
	if err != nil {
		return "", errors.New("pgtest: no PostgreSQL server in /usr/lib/postgresql or on PATH: run `make deps-test`")
	}
	return filepath.Dir(path), nil
}

// handOver makes the user postgres the owner of the server's directory, and returns that user's credential, because
// PostgreSQL refuses to run as root. If this process is not root, handOver does nothing and returns nil.
func (s *Server) handOver() (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	account, err := user.Lookup("postgres")
	if err != nil {
		return nil, fmt.Errorf("pgtest: PostgreSQL does not run as root: %w", err)
	}
	uid, errUID := strconv.ParseUint(account.Uid, 10, 32)
	gid, errGID := strconv.ParseUint(account.Gid, 10, 32)
	if err := errors.Join(errUID, errGID, os.Chown(s.dir, int(uid), int(gid))); err != nil {
		return nil, fmt.Errorf("pgtest: give the directory to postgres: %w", err)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

func (s *Server) launch(ctx context.Context, account *syscall.Credential) (err error) {
	args := []string{"-D", s.file("data"), "-p", strconv.Itoa(s.port), "-k", s.dir, "-h", "127.0.0.1", "-c", "fsync=off"}
	command := procs.Command{
		Path: filepath.Join(s.bin, "postgres"), Args: args, Dir: s.dir, Env: environ(), Credential: account,
		StopSignal: syscall.SIGQUIT, // an immediate shutdown, which also frees the shared memory
	}
	s.process, err = procs.StartServer(ctx, command, s.file("log"), s.checkReady)
	return err
}

// checkReady uses the socket in the server's own directory, so that no other server can answer.
func (s *Server) checkReady(ctx context.Context) error {
	ready := exec.CommandContext(ctx, filepath.Join(s.bin, "pg_isready"), "-q", "-h", s.dir, "-p", strconv.Itoa(s.port))
	ready.Env = environ()
	return ready.Run()
}

// Addr returns the server's host:port. The superuser postgres needs no password.
func (s *Server) Addr() string { return loopback.Address(s.port) }

// URL returns a postgres:// URL for the superuser and the database postgres.
func (s *Server) URL() string {
	return "postgres://postgres@" + s.Addr() + "/postgres?sslmode=disable"
}

// Close stops the server and removes its directory.
func (s *Server) Close() {
	if s.process != nil {
		s.process.Stop(10 * time.Second)
	}
	loopback.Release(s.port)
	_ = os.RemoveAll(s.dir)
}

func (s *Server) file(name string) string { return filepath.Join(s.dir, name) }

// environ returns the environment without the caller's PG* variables and language settings.
func environ() []string { return append(procs.Environ("PG", "LC_", "LANG"), "LC_ALL=C") }
