//go:build integration

package locking

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	seeds "github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// seed seeds the processes and the faults: go test -tags integration ./locking -seed 7
var seed = flag.Uint64("seed", seeds.Get(), "seed of the stress tests")

const (
	stressProcesses = 4
	minLeases       = 60 // a shorter history would seldom show an error
)

// stressTest runs processes that compete for one lock. They reach its masters through proxies.
type stressTest struct {
	t         *testing.T
	masters   masterServers
	controls  []*redis.Client
	proxies   []*faultproxy.Proxy
	config    processConfig
	processes []*childProcess

	mu      sync.Mutex
	history []event
}

type childProcess struct {
	*exec.Cmd
	stdin io.Closer
	ended chan error
}

func newStressTest(t *testing.T, masters int, config processConfig) *stressTest {
	t.Helper()
	st := &stressTest{t: t, masters: startMasters(t, masters), config: config}
	st.config.Seed = *seed
	st.config.Wait = cmp.Or(config.Wait, 4*stressTTL)
	for _, master := range st.masters {
		proxy := faultproxy.Start(t, master.Addr())
		st.controls = append(st.controls, master.ControlClient(t))
		st.proxies = append(st.proxies, proxy)
		st.config.Masters = append(st.config.Masters, proxy.Addr())
	}
	return st
}

// start starts the processes, and returns when the first lease was granted.
func (st *stressTest) start() {
	st.t.Helper()
	for number := range stressProcesses {
		st.processes = append(st.processes, st.startProcess(number))
	}
	st.awaitLeases(1)
}

// startProcess runs the test binary as a process, and kills it at the end of the test.
func (st *stressTest) startProcess(number int) *childProcess {
	st.t.Helper()
	config := st.config
	config.Number = number
	configText, err := json.Marshal(config)
	must(st.t, err)

	p := &childProcess{Cmd: exec.CommandContext(context.Background(), os.Args[0]), ended: make(chan error, 1)}
	p.Env = append(os.Environ(), processVariable+"="+string(configText))
	p.Stderr = os.Stderr
	p.stdin, err = p.StdinPipe()
	must(st.t, err)
	stdout, err := p.StdoutPipe()
	must(st.t, err)
	must(st.t, p.Start())

	go func() {
		st.readEvents(stdout)
		p.ended <- p.Wait()
		close(p.ended)
	}()
	st.t.Cleanup(func() {
		_ = p.Process.Kill()
		<-p.ended
	})
	return p
}

// readEvents adds the events of a process to the history.
func (st *stressTest) readEvents(out io.Reader) {
	events := json.NewDecoder(out)
	for {
		var e event
		if err := events.Decode(&e); err != nil { // the process ended, or was killed in the middle of a line
			return
		}
		st.add(e)
	}
}

func (st *stressTest) add(e event) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.history = append(st.history, e)
}

// events returns the history until now.
func (st *stressTest) events() []event {
	st.mu.Lock()
	defer st.mu.Unlock()
	return slices.Clone(st.history)
}

// count returns the number of events of some kinds until now.
func (st *stressTest) count(kinds ...string) (n int) {
	for _, e := range st.events() {
		if slices.Contains(kinds, e.Kind) {
			n++
		}
	}
	return n
}

// awaitLeases waits for a number of further leases.
func (st *stressTest) awaitLeases(more int) {
	st.t.Helper()
	granted := st.count(kindGranted)
	wanted := granted + more
	for granted < wanted {
		testinfra.Eventually(st.t, "one more lease is granted", func() bool { return st.count(kindGranted) > granted })
		granted = st.count(kindGranted)
	}
}

// awaitHolder waits until a process holds a lease, according to its last event.
func (st *stressTest) awaitHolder(number int) {
	st.t.Helper()
	testinfra.Eventually(st.t, "the process holds a lease", func() bool {
		for _, e := range slices.Backward(st.events()) {
			if e.By == number {
				return e.Kind == kindGranted || e.Kind == kindHeld
			}
		}
		return false
	})
}

// killHolder kills a process when it holds a lease.
func (st *stressTest) killHolder(number int) {
	st.t.Helper()
	st.awaitHolder(number)
	must(st.t, st.processes[number].Process.Kill())
	<-st.processes[number].ended
}

// awaitRecovery waits until each process was granted the lock again.
func (st *stressTest) awaitRecovery() {
	st.t.Helper()
	before := len(st.events())
	testinfra.Eventually(st.t, "each process gets the lock again", func() bool {
		return len(grantsByProcess(st.events()[before:])) == len(st.processes)
	})
}

// finish ends the processes and checks the history. If the check fails, it saves the history.
func (st *stressTest) finish(check func([]event) error) {
	st.t.Helper()
	st.stopProcesses()
	history := st.events()
	st.t.Logf("leases: %v, refusals: %d", grantsByProcess(history), st.count(kindRefused))
	if err := check(history); err != nil {
		st.t.Errorf("%v; seed %d, history in %s", err, *seed, saveHistory(history))
	}
}

func (st *stressTest) stopProcesses() {
	st.t.Helper()
	for _, p := range st.processes {
		_ = p.stdin.Close()
	}
	for _, p := range st.processes {
		select {
		case err := <-p.ended:
			status, hasStatus := errors.AsType[*exec.ExitError](err)
			killed := hasStatus && !status.Exited()
			if err != nil && !killed {
				st.t.Errorf("a process ended with %v", err)
			}
		case <-time.After(testTimeout):
			st.t.Error("a process does not end")
		}
	}
}

// saveHistory writes a history into a file that outlives the test. It returns its name, or why there is none.
func saveHistory(history []event) string {
	text, _ := json.MarshalIndent(history, "", " ")
	file := filepath.Join(os.TempDir(), fmt.Sprintf("locking-history-%d.json", time.Now().UnixNano()))
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err.Error()
	}
	return file
}
