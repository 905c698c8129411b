//go:build integration

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/worker"
)

// section is a critical section. It connects to the monitor at addr, and ends when the monitor releases
// it.
func section(ctx context.Context, addr string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	fence, _ := activities.Fence(ctx) // 0 without a lock
	if _, err := fmt.Fprintln(conn, os.Getpid(), fence); err != nil {
		return err
	}
	_, err = bufio.NewReader(conn).ReadString('\n')
	return err
}

// sectionMonitor accepts the critical sections of all processes.
type sectionMonitor struct {
	addr      string
	entered   chan entry
	lastFence uint64
}

// entry is a critical section that runs.
type entry struct {
	pid   int
	fence uint64
	conn  net.Conn
}

func (e entry) release(t *testing.T) {
	t.Helper()
	if _, err := fmt.Fprintln(e.conn, "done"); err != nil {
		t.Error(err)
	}
}

func newMonitor(t *testing.T) *sectionMonitor {
	t.Helper()
	m := &sectionMonitor{entered: make(chan entry, 100)}
	m.addr = loopback.Serve(t, func(conn net.Conn) {
		e := entry{conn: conn}
		if _, err := fmt.Fscanln(conn, &e.pid, &e.fence); err == nil {
			m.entered <- e
			<-t.Context().Done() // keeps the connection open for entry.release
		}
	}).Addr().String()
	return m
}

// next waits until a section begins. Its fence must be higher than all before.
func (m *sectionMonitor) next(ctx context.Context, t *testing.T) entry {
	t.Helper()
	select {
	case e := <-m.entered:
		if e.fence <= m.lastFence {
			t.Errorf("got fence %d after %d; want a higher one", e.fence, m.lastFence)
		}
		m.lastFence = e.fence
		return e
	case <-ctx.Done():
		t.Fatal("no section begins")
		return entry{}
	}
}

// releaseOneByOne releases n sections, and fails if two run concurrently. It returns the number of
// sections by process.
func (m *sectionMonitor) releaseOneByOne(ctx context.Context, t *testing.T, n int) (processes map[int]int) {
	t.Helper()
	processes = make(map[int]int)
	for range n {
		e := m.next(ctx, t)
		select {
		case other := <-m.entered:
			t.Fatalf("process %d has a section with fence %d while process %d has one with fence %d; want one at a time",
				other.pid, other.fence, e.pid, e.fence)
		case <-time.After(50 * time.Millisecond):
		}
		processes[e.pid]++
		e.release(t)
	}
	return processes
}

// workerProcess is a worker in its own process. Its activities are critical sections, or calls of a Provider.
type workerProcess struct {
	RedisURL, Queue, Monitor string
	Provider                 string // a URL
	Slots                    int
	LockTTL                  time.Duration
}

// processEnv is the variable that passes the workerProcess, as JSON, to its process.
const processEnv = "TEMPORAL_REDIS_E2E_PROCESS"

func (p workerProcess) start(t *testing.T) *os.Process {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	config, err := json.Marshal(p)
	must(t, err)
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^TestWorkerProcess$")
	cmd.Env = append(procs.Environ(), devserver.AddrEnv+"="+temporalAddr, processEnv+"="+string(config))
	startReady(t, cmd)
	return cmd.Process
}

// TestWorkerProcess tests nothing. It is the main function of a workerProcess.
func TestWorkerProcess(t *testing.T) {
	var p workerProcess
	if err := json.Unmarshal([]byte(os.Getenv(processEnv)), &p); err != nil {
		t.Skip("other tests run this in a separate process")
	}
	s := newSetup(t, p.RedisURL, func(o *worker.Options) { o.LockTTL = p.LockTTL })
	s.queue = p.Queue
	o := sdkworker.Options{DisableWorkflowWorker: true, MaxConcurrentActivityExecutionSize: p.Slots}
	act := func(ctx context.Context) error { return section(ctx, p.Monitor) }
	if p.Provider != "" {
		act = generateAt(p.Provider)
	}
	s.serve(t, o, act)
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the test ends
}

// startReady starts a program, and returns when that has printed "ready"; out is the output
// after that line. stop lets the program end before the test does.
func startReady(t *testing.T, cmd *exec.Cmd) (out *bufio.Reader, stop func()) {
	t.Helper()
	cmd.Stderr = testinfra.FailureLog(t)
	stdin, err := cmd.StdinPipe() // the child ends when this closes, even if this process is killed
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = stdin.Close()
		if err := cmd.Wait(); err != nil && t.Context().Err() == nil {
			t.Errorf("child: %v", err)
		}
	})
	t.Cleanup(stop)
	out = bufio.NewReader(stdout)
	if line, err := out.ReadString('\n'); err != nil || line != "ready\n" {
		t.Fatalf("got %q, %v from the child; want ready", line, err)
	}
	return out, stop
}
