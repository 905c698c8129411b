//go:build integration && nightly

package locking

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// releasedCommits are the commits of all released versions.
var releasedCommits = []string{"68c4c95c7711753b48480f989f65be7377cf827d", "523d3a8", "d4b898e"}

// oldProcess is a process that runs testdata/upgrade with a released version.
type oldProcess struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

// buildReleased builds testdata/upgrade with the source of a commit.
func buildReleased(t *testing.T, commit string) (program string) {
	t.Helper()
	source, err := filepath.Abs("testdata/upgrade/main.go")
	wantErr(t, err, nil)
	module := t.TempDir()
	program = filepath.Join(t.TempDir(), "upgrade")
	for _, command := range []*exec.Cmd{
		exec.CommandContext(t.Context(), "sh", "-c", `git -C .. archive "$0" | tar -x -C "$1"`, commit, module),
		exec.CommandContext(t.Context(), "go", "build", "-C", module, "-trimpath", "-o", program, source),
	} {
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	return program
}

func startReleased(t *testing.T, program string, s masterServers) *oldProcess {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program)
	for _, master := range s {
		cmd.Args = append(cmd.Args, master.Addr())
	}
	in, err := cmd.StdinPipe()
	wantErr(t, err, nil)
	out, err := cmd.StdoutPipe()
	wantErr(t, err, nil)
	wantErr(t, cmd.Start(), nil)
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Wait()
	})
	return &oldProcess{t, in, bufio.NewReader(out)}
}

func (p *oldProcess) send(command string) { _, _ = fmt.Fprintln(p.in, command) }

// reply returns the fence, or 0 after an error.
func (p *oldProcess) reply() (fence uint64) {
	p.t.Helper()
	line, err := p.out.ReadString('\n')
	if _, scanErr := fmt.Sscan(line, &fence); err != nil || scanErr != nil {
		p.t.Fatalf("got %q, %v, %v", line, err, scanErr)
	}
	return fence
}

func (p *oldProcess) do(command string) (fence uint64) {
	p.t.Helper()
	p.send(command)
	return p.reply()
}

// In a rolling upgrade, workers of a released version and of this one use the same locks.
func TestLock_is_shared_with_released_versions(t *testing.T) {
	t.Parallel()
	for _, commit := range releasedCommits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			program := buildReleased(t, commit)
			for _, masters := range []int{1, 3} {
				t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
					t.Parallel()
					s := startMasters(t, masters)
					shareLock(t, s, s.open(t, longLeases), startReleased(t, program, s))
				})
			}
		})
	}
}

func shareLock(t *testing.T, s masterServers, m *Manager, old *oldProcess) {
	t.Helper()
	var last uint64
	wokenByOld, wokenByNew := testTimeout, testTimeout // the fastest of each
	owner := WithOwner(Owner{Task: "charge", WorkflowID: "order-9"})
	granted := func(fence uint64) {
		t.Helper()
		if fence <= last {
			t.Fatalf("got fence %d after %d; want a higher one", fence, last)
		}
		last = fence
	}
	waits := func() {
		t.Helper()
		eventually(t, "the other process blocks in Redis", func() bool {
			held, err := m.List(t.Context())
			return err == nil && len(held) == 1 && held[0].Waiters == 1 && held[0].Holder != ""
		})
	}
	for range 5 {
		granted(old.do("acquire"))
		_, err := m.Acquire(t.Context(), "r", WithWait(0))
		wantErr(t, err, ErrNotAcquired)
		next := make(chan *Lease, 1)
		go func() {
			lease, _ := m.Acquire(t.Context(), "r", owner)
			next <- lease
		}()
		waits()
		began := time.Now()
		old.do("release")
		lease := <-next
		wokenByOld = min(wokenByOld, time.Since(began))
		granted(lease.Fence())

		if fence := old.do("try"); fence != 0 {
			t.Fatal("two processes hold the lock")
		}
		if fence := old.do("list"); fence < lease.Fence() {
			t.Fatalf("the released version lists the fence %d; want at least %d", fence, lease.Fence())
		}
		old.send("acquire")
		waits()
		began = time.Now()
		release(t, lease)
		granted(old.reply())
		wokenByNew = min(wokenByNew, time.Since(began))
		old.do("release")
	}
	if max(wokenByOld, wokenByNew) > waitLongest/4 {
		t.Errorf("the fastest wake-ups took %v and %v; want less", wokenByOld, wokenByNew)
	}
	for _, between := range []bool{false, true} {
		lost := acquire(t, m, "r")
		s.deleteLock(t, lost)
		if between {
			granted(old.do("acquire"))
			old.do("release")
		}
		next := acquire(t, m, "r")
		if next.Follows(lost) == between && (between || len(s) == 1) { // with several masters, one may lag behind
			t.Errorf("after a grant to the other version: %t, got Follows %t", between, !between)
		}
		release(t, next)
	}
}
