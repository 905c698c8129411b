//go:build nightly

package browser

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// serve is a running `temporal-redis serve`.
type serve struct {
	t       *testing.T
	program string
	args    []string
	cmd     *exec.Cmd
	url     string
}

// buildCommand returns the path of temporal-redis.
var buildCommand = sync.OnceValues(func() (string, error) {
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", ".build/browser/", "./cmd/temporal-redis")
	build.Dir = ".."
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, output)
	}
	return filepath.Abs("../.build/browser/temporal-redis")
})

func startServe(t *testing.T, args ...string) *serve {
	t.Helper()
	program, err := buildCommand()
	must(t, err)
	s := &serve{t: t, program: program, args: args}
	s.start("127.0.0.1:0")
	t.Cleanup(s.stop)
	return s
}

func (s *serve) start(listen string) {
	s.t.Helper()
	s.cmd = exec.Command(s.program, append([]string{"serve", "--listen", listen}, s.args...)...)
	s.cmd.Stderr = os.Stderr
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		s.t.Fatalf("serve says %q: %v", line, err)
	}
	_, s.url, _ = strings.Cut(strings.TrimSpace(line), " at ")
}

func (s *serve) stop() {
	_ = s.cmd.Process.Kill() // it may have ended
	_ = s.cmd.Wait()
}

// restart starts it again on the same address.
func (s *serve) restart() {
	s.t.Helper()
	s.start(strings.TrimPrefix(s.url, "http://"))
}
