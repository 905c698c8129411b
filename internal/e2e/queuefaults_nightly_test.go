//go:build integration && nightly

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

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

const (
	fleetLimit     = 20
	generationTime = 10 * time.Second
	fullAgainAfter = 35 * time.Second // the TTL of a permit, and a little
	noticedWithin  = 10 * time.Second // no activity may start later in an outage; workers usually notice one after 1 s
)

// Three workers with default settings work off a backlog. One is killed, one is stopped, and then Redis is
// unavailable for a minute and returns without its data.
func TestQueueLimitSurvivesLostWorkersAndAnOutage(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	server := redistest.Start(t)
	calls := newGenerations(t)
	process := limitedProcess{RedisURL: server.URL(), Queue: newID(), Provider: calls.addr}
	killed, _ := process.start(t)
	stopped, stop := process.start(t)
	process.start(t)

	s := newPlainSetup(t)
	onAllPartitions := sdkworker.Options{MaxConcurrentWorkflowTaskPollers: worker.DefaultWorkflowPollers}
	s.startWorker(t, onAllPartitions, func(r sdkworker.Registry) { r.RegisterWorkflow(generateUntilDone) })
	var runs []client.WorkflowRun
	for range 3 * fleetLimit {
		runs = append(runs, s.start(ctx, t, generateUntilDone, process.Queue))
	}
	wantFullAgain := func(after string, since time.Time) {
		t.Helper()
		testinfra.EventuallyContext(ctx, t, "the limit is full after "+after, func() bool { return calls.count(anyGeneration) >= fleetLimit })
		took := time.Since(since)
		t.Logf("the limit was full %v after %s", took.Round(time.Millisecond), after)
		if took > fullAgainAfter {
			t.Errorf("want %v at most", fullAgainAfter)
		}
	}

	calls.keepOf(ctx, t, killed.Pid)
	must(t, killed.Kill())
	killedAt := time.Now()
	testinfra.EventuallyContext(ctx, t, "the calls of the killed worker end", func() bool { return calls.count(generationOf(killed.Pid)) == 0 })
	process.start(t)
	wantFullAgain("the kill", killedAt)

	testinfra.EventuallyContext(ctx, t, "the worker to stop has calls", func() bool { return calls.count(generationOf(stopped.Pid)) > 0 })
	stoppedAt := time.Now()
	stop()
	wantFullAgain("the stop", stoppedAt)
	process.start(t)

	finishLong := calls.keepHalf(ctx, t)
	server.Kill()
	<-time.After(noticedWithin)
	before := calls.total()
	<-time.After(time.Minute - noticedWithin)
	if started := calls.total() - before; started > 0 {
		t.Errorf("%d activities started over %v into the outage; want none", started, noticedWithin)
	}
	server.MustRestart(t)
	wantFullAgain("the outage", time.Now())
	<-time.After(generationTime) // for the other workers to take what permits they can
	t.Logf("at most %d ran, with the %d from before the outage", calls.mostRunning(), fleetLimit/2)
	finishLong()
	wantFullAgain("the long calls", time.Now())

	calls.end()
	for _, run := range runs {
		must(t, run.Get(ctx, nil))
	}
	t.Logf("%d activities ran", calls.total())
}

// generateUntilDone runs one activity after the other on a queue. It retries only those that a worker has lost.
func generateUntilDone(ctx workflow.Context, queue string) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		TaskQueue: queue, StartToCloseTimeout: 5 * time.Minute, HeartbeatTimeout: 45 * time.Second,
		RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 3}, // one for the kill, and one for a task that the SDK drops when it stops
	})
	for more := true; more; {
		if err := workflow.ExecuteActivity(ctx, "generate").Get(ctx, &more); err != nil {
			return err
		}
	}
	return nil
}

// generations is the provider of all processes. It completes each call after generationTime, and fails the test
// if the limit is exceeded or a call is canceled.
type generations struct {
	addr string

	mu            sync.Mutex
	running       map[*generation]bool
	started, most int
	done          bool
}

type generation struct {
	pid         int
	kept        chan struct{} // if not nil, the call lasts until it is closed
	spansOutage bool          // so it may be one too many
}

func anyGeneration(*generation) bool { return true }

func generationOf(pid int) func(*generation) bool {
	return func(g *generation) bool { return g.pid == pid }
}

func newGenerations(t *testing.T) *generations {
	t.Helper()
	p := &generations{running: map[*generation]bool{}}
	p.addr = loopback.Serve(t, func(conn net.Conn) { p.serve(t, conn) }).Addr().String()
	return p
}

func (p *generations) serve(t *testing.T, conn net.Conn) {
	in := bufio.NewReader(conn)
	g := new(generation)
	if _, err := fmt.Fscanln(in, &g.pid); err != nil {
		return // its worker was killed
	}
	if !p.begin(t, g) {
		_, _ = fmt.Fprintln(conn, false)
		return
	}

	lastWords := make(chan string, 1) // empty if the worker was killed
	go func() {
		line, _ := in.ReadString('\n')
		lastWords <- line
	}()
	timeout, kept := time.After(generationTime), (chan struct{})(nil)
	for ended := false; !ended; {
		select {
		case <-timeout:
			kept = p.endUnlessKept(g)
			ended = kept == nil
		case <-kept:
			ended = true
		case cause := <-lastWords:
			if cause != "" && t.Context().Err() == nil {
				t.Errorf("a running activity of process %d was canceled: %s", g.pid, cause)
			}
			ended = true
		}
	}
	p.mu.Lock()
	delete(p.running, g)
	p.mu.Unlock()
	_, _ = fmt.Fprintln(conn, true)
}

// begin reports whether the test still wants calls.
func (p *generations) begin(t *testing.T, g *generation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return false
	}
	p.running[g] = true
	p.started++
	p.most = max(p.most, len(p.running))
	if n := len(p.matching(func(g *generation) bool { return !g.spansOutage })); n > fleetLimit {
		t.Errorf("%d activities run; want %d at most", n, fleetLimit)
	}
	return true
}

func (p *generations) endUnlessKept(g *generation) (kept chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if g.kept == nil {
		delete(p.running, g)
	}
	return g.kept
}

// keepOf waits until the limit is full and a process has calls. These do not complete.
func (p *generations) keepOf(ctx context.Context, t *testing.T, pid int) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, "the limit is full, and the process has calls", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		calls := p.matching(generationOf(pid))
		if len(p.running) < fleetLimit || len(calls) == 0 {
			return false
		}
		for _, g := range calls {
			g.kept = make(chan struct{})
		}
		return true
	})
}

// keepHalf waits until the limit is full, and lets half of the calls last through an outage, until finish.
func (p *generations) keepHalf(ctx context.Context, t *testing.T) (finish func()) {
	t.Helper()
	kept := make(chan struct{})
	testinfra.EventuallyContext(ctx, t, "the limit is full", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.running) < fleetLimit {
			return false
		}
		for _, g := range p.matching(anyGeneration)[:fleetLimit/2] {
			g.kept, g.spansOutage = kept, true
		}
		return true
	})
	return func() {
		spansOutage := func(g *generation) bool { return g.spansOutage }
		if n := p.count(spansOutage); n != fleetLimit/2 {
			t.Errorf("%d calls from before the outage still run; want %d", n, fleetLimit/2)
		}
		close(kept)
		testinfra.EventuallyContext(ctx, t, "the long calls end", func() bool { return p.count(spansOutage) == 0 })
	}
}

// matching returns the running calls that meet a condition. The caller holds the mutex.
func (p *generations) matching(holds func(*generation) bool) (all []*generation) {
	for g := range p.running {
		if holds(g) {
			all = append(all, g)
		}
	}
	return all
}

func (p *generations) count(holds func(*generation) bool) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.matching(holds))
}

func (p *generations) total() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.started
}

func (p *generations) mostRunning() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.most
}

// end lets the workflows complete.
func (p *generations) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = true
}

// limitedProcess is a worker of a limited queue in its own process.
type limitedProcess struct{ RedisURL, Queue, Provider string }

func (p limitedProcess) start(t *testing.T) (process *os.Process, stop func()) {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	config, err := json.Marshal(p)
	must(t, err)
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^TestLimitedProcess$")
	cmd.Env = append(procs.Environ(), devserver.AddrEnv+"="+temporalAddr, processEnv+"="+string(config))
	_, stop = startReady(t, cmd)
	return cmd.Process, stop
}

// TestLimitedProcess tests nothing. It is the main function of a limitedProcess.
func TestLimitedProcess(t *testing.T) {
	var p limitedProcess
	if err := json.Unmarshal([]byte(os.Getenv(processEnv)), &p); err != nil {
		t.Skip("other tests run this in a separate process")
	}
	s := newSetup(t, p.RedisURL, func(o *worker.Options) {
		o.QueueLimits = map[string]worker.Limit{p.Queue: {Concurrency: fleetLimit}}
	})
	s.queue = p.Queue
	options := sdkworker.Options{DisableWorkflowWorker: true, MaxHeartbeatThrottleInterval: 10 * time.Second} // leaves a busy server time
	s.startWorker(t, options, func(r sdkworker.Registry) { register(r, "generate", p.generate) })
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the test stops it
}

// generate calls the provider, and returns its response: whether the workflow continues.
func (p limitedProcess) generate(ctx context.Context) (more bool, err error) {
	conn, err := net.Dial("tcp", p.Provider)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	_, _ = fmt.Fprintln(conn, os.Getpid())
	responded := make(chan error, 1)
	go func() {
		_, err := fmt.Fscanln(conn, &more)
		responded <- err
	}()
	for canceled := ctx.Done(); ; {
		select {
		case err := <-responded:
			return more, err
		case <-canceled:
			_, _ = fmt.Fprintln(conn, context.Cause(ctx))
			canceled = nil
		case <-time.After(time.Second):
			activity.RecordHeartbeat(ctx)
		}
	}
}
