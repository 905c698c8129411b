//go:build integration && nightly

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// releases are the commits of the released versions.
var releases = map[string]string{
	"0.1.0": "68c4c95c7711753b48480f989f65be7377cf827d",
	"0.2.0": "523d3a8",
	"0.3.0": "d4b898e",
	"0.4.0": "c446c7c",
	"0.5.0": "0cae431",
	"0.6.0": "d658cb84",
	"0.7.0": "a540f4e2",
	"0.8.0": "ea6e6dc9",
}

// lastRelease is the version from which an upgrade is a plain rolling deploy.
const lastRelease = "0.8.0"

// hasNamedLocks reports whether a release has WithLock and WithLimit.
func hasNamedLocks(version string) bool { return version >= "0.4.0" }

// hasHolds reports whether a release has RunLocked and RunLimited.
func hasHolds(version string) bool { return version >= "0.6.0" }

// releaseTree checks out the source of a release.
func releaseTree(t *testing.T, commit string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "git", "rev-parse", "--verify", "--quiet", commit+"^{commit}").CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		t.Skipf("this clone lacks the release of commit %s: git fetch --unshallow", commit)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	dir := t.TempDir()
	unpack := exec.CommandContext(t.Context(), "sh", "-c", `git -C ../.. archive "$0" | tar -x -C "$1"`, commit, dir)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

// copyInto replaces directories in the source of a release with those of this version.
func copyInto(t *testing.T, tree string, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		must(t, os.RemoveAll(filepath.Join(tree, dir)))
		must(t, os.CopyFS(filepath.Join(tree, dir), os.DirFS(filepath.Join("../..", dir))))
	}
}

// building lets one build run at a time. With an empty cache, concurrent builds would each compile the same dependencies.
var building sync.Mutex

// buildProgram builds a package, or a list of files, in the module of a directory.
func buildProgram(t *testing.T, module string, source ...string) (program string) {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	program = filepath.Join(t.TempDir(), "program")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags=-s -w", "-o", program)
	build.Args = append(build.Args, source...)
	build.Dir = module
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// buildUpgrade builds testdata/upgrade in the module of a directory.
func buildUpgrade(t *testing.T, module string, withNamedLocks bool) (program string) {
	t.Helper()
	source, err := filepath.Abs("testdata/upgrade")
	must(t, err)
	files := []string{filepath.Join(source, "main.go")}
	if withNamedLocks {
		files = append(files, filepath.Join(source, "named.go"))
	}
	return buildProgram(t, module, files...)
}

// upgradeCommand returns a command of testdata/upgrade.
func upgradeCommand(t *testing.T, redisURL, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(procs.Environ("REDIS_", "TEMPORAL_"), "REDIS_URL="+redisURL, "TEMPORAL_ADDRESS="+temporalAddr)
	return cmd
}

// In a rolling upgrade, workers of a release and of this version run the same workflows.
func TestReleasesAndThisVersionWorkTogether(t *testing.T) {
	t.Parallel()
	now := buildUpgrade(t, ".", true)
	for version, commit := range releases {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			before := buildUpgrade(t, releaseTree(t, commit), hasNamedLocks(version))
			redisURL := redistest.Start(t).URL()
			parallel := func(name string, test func(*testing.T)) {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					test(t)
				})
			}

			parallel("a workflow moves from one to the other", func(t *testing.T) { moveAWorkflow(t, redisURL, before, now) })
			if hasNamedLocks(version) {
				parallel("they share a named lock", func(t *testing.T) { shareNamed(t, redisURL, before, now, job{Lock: "acme"}, 1) })
				parallel("they share a named limit", func(t *testing.T) {
					shareNamed(t, redisURL, before, now, job{Limits: map[string]int{"provider": 3}}, 3)
				})
			} else {
				parallel("its workers reject an activity with a named lock", func(t *testing.T) { rejectNamedLock(t, before, now) })
			}
			if !hasHolds(version) {
				parallel("its workers respect a hold, and run nothing inside", func(t *testing.T) { rejectHold(t, before, now, hasNamedLocks(version)) })
			}
			for name, c := range map[string]change{"upgrade": {from: before, to: now}, "downgrade": {from: now, to: before}} {
				mustSucceed := version != "0.1.0"
				parallel("in an outage/"+name, func(t *testing.T) { changeWorkersInAnOutage(t, c, mustSucceed) })
				parallel("one changes the data of the other/"+name, func(t *testing.T) { shareData(t, redisURL, name, c) })
				parallel("one changes the sealed data of the other/"+name, func(t *testing.T) { shareData(t, redisURL, name+"_sealed", c, sealed...) })
			}
		})
	}
}

// change is the change from one program to another.
type change struct{ from, to string }

// sealed is the environment with which values are compressed and encrypted.
var sealed = []string{"REDIS_COMPRESSION=zstd", "REDIS_ENCRYPTION_KEYS=k:" + strings.Repeat("A", 43) + "="}

// changeWorkersInAnOutage has one program schedule activities and wait for Redis, and the other run them.
// They succeed in the last attempt that their author allows, or never. Version 0.1 uses up attempts in an
// outage, so with it they may fail.
func changeWorkersInAnOutage(t *testing.T, c change, mustSucceed bool) {
	const activities, allowed = 4, 3
	ctx := testContext(t)
	s := newCuttable(t)
	dir := t.TempDir()
	redisURL := "redis://" + s.proxy.Addr()
	_, stop := startReady(t, upgradeCommand(t, redisURL, c.from, "work", s.queue))
	s.proxy.ResetCommands()
	run := s.start(ctx, t, "Tries", dir, activities)
	s.untilPending(ctx, t, run, "activities wait", isStarted)
	<-time.After(12 * time.Second) // released workers give attempts back after 10 s
	stop()
	startReady(t, upgradeCommand(t, redisURL, c.to, "work", s.queue))
	<-time.After(3 * time.Second)

	s.proxy.Heal()
	var succeeded []bool
	must(t, run.Get(ctx, &succeeded))
	for i, ok := range succeeded {
		runs, _ := os.ReadFile(filepath.Join(dir, fmt.Sprint(i)))
		writtenToSucceed := i%2 == 0
		asWritten := len(runs) == allowed && ok == writtenToSucceed
		if len(runs) > allowed || (mustSucceed && !asWritten) {
			t.Errorf("activity %d ran %d times and succeeded: %v; want %d runs", i, len(runs), ok, allowed)
		}
	}
}

// tryUnderLock runs the activity Try of testdata/upgrade, which succeeds in its third run.
func tryUnderLock(ctx workflow.Context, queue, file string) error {
	options := attempts(unlimited)
	options.TaskQueue = queue
	options.RetryPolicy.InitialInterval = 200 * time.Millisecond
	ctx = interceptors.WithLock(workflow.WithActivityOptions(ctx, options), "customer/acme")
	const succeeds = true
	return workflow.ExecuteActivity(ctx, "Try", file, succeeds).Get(ctx, nil)
}

func rejectNamedLock(t *testing.T, before, now string) {
	ctx := testContext(t)
	redisURL := redistest.Start(t).URL()
	queue := newID()
	file := filepath.Join(t.TempDir(), "runs")
	s := newSetup(t, redisURL)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(tryUnderLock) })
	startReady(t, upgradeCommand(t, redisURL, before, "work", queue))
	run := s.start(ctx, t, tryUnderLock, queue, file)
	s.untilPending(ctx, t, run, "the release has refused two attempts", func(a *pendingActivity) bool {
		return a.GetAttempt() > 2 && strings.Contains(a.GetLastFailure().GetMessage(), "0.4 or newer")
	})
	if runs, err := os.ReadFile(file); err == nil {
		t.Errorf("the release ran the code %d times without its lock", len(runs))
	}
	startReady(t, upgradeCommand(t, redisURL, now, "work", queue))
	must(t, run.Get(ctx, nil))
}

// shareNamed has a worker of each program serve one task queue, whose activities need the lock or limit of a job.
// Exactly the allowed number must run. It continues until the workers have competed in several rounds.
func shareNamed(t *testing.T, redisURL, before, now string, needs job, allowed int) {
	const sections, contestedRounds = 12, 4
	ctx := testContext(t)
	s := newPlainSetup(t)
	monitor := newMonitor(t)
	startReady(t, upgradeCommand(t, redisURL, before, "work", s.queue))
	startReady(t, upgradeCommand(t, redisURL, now, "work", s.queue))

	for contested := 0; contested < contestedRounds; {
		run := s.start(ctx, t, "Named", monitor.addr, needs, sections)
		var processes map[int]int
		if needs.Lock != "" {
			processes = monitor.releaseOneByOne(ctx, t, sections)
		} else {
			processes = monitor.releaseAtLimit(ctx, t, sections, allowed)
		}
		must(t, run.Get(ctx, nil))
		if len(processes) == 2 {
			contested++
		}
	}
}

// releaseAtLimit releases n sections, each when the limit is full, and fails if it is exceeded. It returns the
// number of sections by process.
func (m *sectionMonitor) releaseAtLimit(ctx context.Context, t *testing.T, n, limit int) (processes map[int]int) {
	t.Helper()
	processes = make(map[int]int)
	var running []entry
	for left := n; left > 0; left-- {
		for len(running) < min(limit, left) {
			select {
			case e := <-m.entered:
				running = append(running, e)
			case <-ctx.Done():
				t.Fatalf("%d sections run, and no other begins; want %d", len(running), limit)
			}
		}
		select {
		case other := <-m.entered:
			t.Fatalf("process %d begins a section while %d run; want %d at most", other.pid, len(running), limit)
		case <-time.After(50 * time.Millisecond):
		}
		processes[running[0].pid]++
		running[0].release(t)
		running = running[1:]
	}
	return processes
}

// moveAWorkflow runs rounds of critical sections: on the release, on both, and on this version.
// A viewer of each version watches.
func moveAWorkflow(t *testing.T, redisURL, before, now string) {
	const sections = 16 // of the round on both
	ctx := testContext(t)
	s := newSetup(t, redisURL)
	monitor := newMonitor(t)
	id := newID()
	// Each round ends before the old worker stops: the first release loses results while it
	// stops, and the SDK drops tasks that arrive then until they time out.
	round := func(n int) {
		t.Helper()
		must(t, s.client.SignalWorkflow(ctx, id, "", "round", n))
		processes := monitor.releaseOneByOne(ctx, t, n)
		if n > 1 && len(processes) != 2 {
			t.Errorf("got sections in %d processes; want 2: %v", len(processes), processes)
		}
		testinfra.EventuallyContext(ctx, t, "the round is over", func() bool {
			described, err := s.describe(ctx, id, "")
			return err == nil && described.GetPendingActivities() == nil && described.GetPendingWorkflowTask() == nil
		})
	}
	viewers := map[string]io.Reader{}
	for name, program := range map[string]string{"the release": before, "this one": now} {
		viewers[name], _ = startReady(t, upgradeCommand(t, redisURL, program, "watch", id))
	}

	_, stopRelease := startReady(t, upgradeCommand(t, redisURL, before, "work", s.queue))
	config := s.save(ctx, t, redisstate.Entry{ID: id, Value: monitor.addr})[0]
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, "Rounds", config)
	round(1)
	startReady(t, upgradeCommand(t, redisURL, now, "work", s.queue))
	round(sections)
	stopRelease()
	round(1)
	round(0)                   // ends the workflow
	must(t, run.Get(ctx, nil)) // a second attempt of a section would fail

	// Each task has two events SUCCESS, of its attempt and of its end. The workflow has one of each status.
	const tasks = 1 + sections + 1
	want := map[notifier.Status]int{notifier.StatusPending: tasks + 1, notifier.StatusRunning: tasks + 1, notifier.StatusSuccess: 2*tasks + 1}
	for name, out := range viewers {
		got := countStatuses(t, out)
		delete(got, notifier.StatusWaiting)
		if !maps.Equal(got, want) {
			t.Errorf("%s got %v; want %v", name, got, want)
		}
	}
}

// countStatuses counts the events that a viewer prints, up to the end of the workflow. A gap event
// counts under the empty status.
func countStatuses(t *testing.T, viewer io.Reader) map[notifier.Status]int {
	t.Helper()
	counted := map[notifier.Status]int{}
	events := json.NewDecoder(viewer)
	var lastID int64
	for {
		var event notifier.Event
		must(t, events.Decode(&event))
		if event.ID <= lastID {
			t.Errorf("got event %d after %d; want a higher id", event.ID, lastID)
		}
		lastID = event.ID
		counted[event.Status]++
		if event.EndsWorkflow() {
			return counted
		}
	}
}

// shareData has one program save a text with every kind of storage, and the other one a second text.
// Both have to read the same.
func shareData(t *testing.T, redisURL, id string, c change, env ...string) {
	run := func(program string, args ...string) string {
		cmd := upgradeCommand(t, redisURL, program, args...)
		cmd.Env = append(cmd.Env, env...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		must(t, err)
		return string(out)
	}
	first, second := strings.Repeat("1", 50), strings.Repeat("2", 50) // long enough to be compressed
	run(c.from, "save", id, first)
	run(c.to, "save", id, second)

	both := fmt.Sprintf(`{%[1]q:%[1]q,%[2]q:%[2]q}`, first, second)
	want := fmt.Sprintf(`{"ByRef":%[1]s,"ByID":%[2]q,"OfWorkflow":1,"Metadata":%[2]q,"State":%[2]q,"Parts":%[1]s,"Counter":2,"Gauge":%[3]d}`,
		both, second, len(second))
	for _, program := range []string{c.from, c.to} {
		if got := run(program, "read", id); got != want+"\n" {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}
