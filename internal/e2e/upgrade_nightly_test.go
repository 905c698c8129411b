//go:build integration && nightly

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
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
}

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

// buildUpgrade builds testdata/upgrade in the module of a directory.
func buildUpgrade(t *testing.T, module string) (program string) {
	t.Helper()
	source, err := filepath.Abs("testdata/upgrade/main.go")
	must(t, err)
	program = filepath.Join(t.TempDir(), "upgrade")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, source)
	build.Dir = module
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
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
	now := buildUpgrade(t, ".")
	for version, commit := range releases {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			before := buildUpgrade(t, releaseTree(t, commit))
			shareWorkAndData(t, before, now)
			t.Run("its workers refuse an activity with a named lock", func(t *testing.T) {
				t.Parallel()
				refuseNamedLock(t, before, now)
			})
			for name, programs := range map[string][2]string{"upgrade": {before, now}, "downgrade": {now, before}} {
				t.Run("in an outage/"+name, func(t *testing.T) {
					t.Parallel()
					changeWorkersInAnOutage(t, programs[0], programs[1], version != "0.1.0")
				})
			}
		})
	}
}

// changeWorkersInAnOutage has one program schedule activities and wait for Redis, and the other run them.
// They succeed in the last attempt that their author allows, or never. Version 0.1 uses up attempts in an
// outage, so with it they may fail.
func changeWorkersInAnOutage(t *testing.T, first, second string, succeed bool) {
	const activities, allowed = 4, 3
	ctx, s, dir := testContext(t), newCuttable(t, nil), t.TempDir()
	redisURL := "redis://" + s.proxy.Addr()
	_, stop := startReady(t, upgradeCommand(t, redisURL, first, "work", s.queue))
	s.proxy.ResetCommands()
	run := s.start(ctx, t, "Tries", dir, activities)
	s.untilPending(ctx, t, run, "activities wait", isStarted)
	<-time.After(12 * time.Second) // released workers give attempts back after 10 s
	stop()
	startReady(t, upgradeCommand(t, redisURL, second, "work", s.queue))
	<-time.After(3 * time.Second)
	s.proxy.Heal()
	var succeeded []bool
	must(t, run.Get(ctx, &succeeded))
	for i, ok := range succeeded {
		runs, _ := os.ReadFile(filepath.Join(dir, fmt.Sprint(i)))
		if len(runs) > allowed || succeed && (len(runs) != allowed || ok != (i%2 == 0)) {
			t.Errorf("activity %d ran %d times and succeeded: %v; want %d runs", i, len(runs), ok, allowed)
		}
	}
}

// tryUnderLock runs the activity Try of testdata/upgrade, which succeeds in its third run.
func tryUnderLock(ctx workflow.Context, queue, file string) error {
	options := attempts(0)
	options.TaskQueue, options.RetryPolicy.InitialInterval = queue, 200*time.Millisecond
	ctx = interceptors.WithLock(workflow.WithActivityOptions(ctx, options), "customer/acme")
	return workflow.ExecuteActivity(ctx, "Try", file, true).Get(ctx, nil)
}

func refuseNamedLock(t *testing.T, before, now string) {
	ctx, redisURL, queue, file := testContext(t), redistest.Start(t).URL(), newID(), filepath.Join(t.TempDir(), "runs")
	s := newSetup(t, redisURL, nil)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(tryUnderLock) })
	startReady(t, upgradeCommand(t, redisURL, before, "work", queue))
	run := s.start(ctx, t, tryUnderLock, queue, file)
	s.untilPending(ctx, t, run, "the release has refused two attempts", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetAttempt() > 2 && strings.Contains(a.GetLastFailure().GetMessage(), "0.4 or newer")
	})
	if runs, err := os.ReadFile(file); err == nil {
		t.Errorf("the release ran the code %d times without its lock", len(runs))
	}
	startReady(t, upgradeCommand(t, redisURL, now, "work", queue))
	must(t, run.Get(ctx, nil))
}

func shareWorkAndData(t *testing.T, before, now string) {
	redisURL := redistest.Start(t).URL()
	command := func(t *testing.T, program string, args ...string) *exec.Cmd {
		t.Helper()
		return upgradeCommand(t, redisURL, program, args...)
	}

	t.Run("a workflow moves from one release to the other", func(t *testing.T) {
		t.Parallel()
		ctx := testContext(t)
		s, d, id := newSetup(t, redisURL, nil), newMonitor(t), newID()
		// Each round ends before the old worker stops: the first release loses results while it
		// stops, and the SDK drops tasks that arrive then until they time out.
		round := func(n int) {
			t.Helper()
			must(t, s.client.SignalWorkflow(ctx, id, "", "round", n))
			if processes := d.releaseOneByOne(ctx, t, n); n > 1 && len(processes) != 2 {
				t.Errorf("got sections in %d processes; want 2: %v", len(processes), processes)
			}
			eventually(ctx, t, "the round is over", func() bool {
				now, err := s.client.DescribeWorkflowExecution(ctx, id, "")
				return err == nil && now.GetPendingActivities() == nil && now.GetPendingWorkflowTask() == nil
			})
		}
		const sections = 16
		viewers := map[string]io.Reader{}
		for name, program := range map[string]string{"the release": before, "this one": now} {
			viewers[name], _ = startReady(t, command(t, program, "watch", id))
		}
		_, stop := startReady(t, command(t, before, "work", s.queue))
		run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, "Rounds", s.save(ctx, t, redisstate.Entry{ID: id, Value: d.addr})[0])
		round(1)
		startReady(t, command(t, now, "work", s.queue))
		round(sections)
		stop()
		round(1)
		round(0)
		if err := run.Get(ctx, nil); err != nil { // a second attempt of a section would fail
			t.Fatal(err)
		}
		const n = 1 + sections + 1
		want := map[notifier.Status]int{notifier.StatusPending: n + 1, notifier.StatusRunning: n + 1, notifier.StatusSuccess: 2*n + 1}
		for name, out := range viewers {
			got, last := map[notifier.Status]int{}, int64(0)
			for events, event := json.NewDecoder(out), (notifier.Event{}); !event.EndsWorkflow(); last = event.ID {
				event = notifier.Event{}
				must(t, events.Decode(&event))
				if event.ID <= last {
					got["out of order"]++
				}
				got[event.Status]++ // a gap event has no status
			}
			delete(got, notifier.StatusWaiting)
			if !maps.Equal(got, want) {
				t.Errorf("%s got %v; want %v", name, got, want)
			}
		}
	})

	first, second := strings.Repeat("1", 50), strings.Repeat("2", 50) // long enough to be compressed
	want := fmt.Sprintf(`{"ByRef":{%[1]q:%[1]q,%[2]q:%[2]q},"ByID":%[2]q,"OfWorkflow":1,"Metadata":%[2]q,"State":%[2]q,"Parts":{%[1]q:%[1]q,%[2]q:%[2]q},"Counter":2,"Gauge":%[3]d}`+"\n",
		first, second, len(second))
	sealed := []string{"REDIS_COMPRESSION=zstd", "REDIS_ENCRYPTION_KEYS=k:" + strings.Repeat("A", 43) + "="}
	for id, test := range map[string]struct {
		programs [2]string
		env      []string
	}{
		"upgrade":          {[2]string{before, now}, nil},
		"downgrade":        {[2]string{now, before}, nil},
		"upgrade_sealed":   {[2]string{before, now}, sealed},
		"downgrade_sealed": {[2]string{now, before}, sealed},
	} {
		t.Run("one release reads and changes the data of the other/"+id, func(t *testing.T) {
			t.Parallel()
			run := func(program string, args ...string) string {
				cmd := command(t, program, args...)
				cmd.Env = append(cmd.Env, test.env...)
				cmd.Stderr = t.Output()
				out, err := cmd.Output()
				must(t, err)
				return string(out)
			}
			run(test.programs[0], "save", id, first)
			run(test.programs[1], "save", id, second)
			for _, program := range test.programs {
				if got := run(program, "read", id); got != want {
					t.Errorf("got %s\nwant %s", got, want)
				}
			}
		})
	}
}
