//go:build integration

package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/api/temporalproto"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

var record = flag.Bool("record", false, "record the golden histories again")

// goldens are the recorded histories in testdata, with their workflows. Workers with and
// without the plugin ran them. `make nightly` has more.
var goldens = map[string]any{"with-plugin": pipeline, "without-plugin": pipeline}

func goldenFile(name string) string { return filepath.Join("testdata", name+".json") }

func TestGoldenHistoriesReplay(t *testing.T) {
	t.Parallel()
	if *record {
		recordPipeline(t)
	}
	for name, workflow := range goldens {
		for _, withPlugin := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, plugin %t", name, withPlugin), func(t *testing.T) {
				t.Parallel()
				r := newReplayer(t, withPlugin)
				r.RegisterWorkflow(workflow)
				must(t, r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile(name)))
			})
		}
	}
}

// Proves that the replayer detects another workflow. If it accepted any, the golden histories
// would prove nothing.
func TestReplayDetectsAnotherWorkflow(t *testing.T) {
	t.Parallel()
	const withPlugin = true
	r := newReplayer(t, withPlugin)
	r.RegisterWorkflowWithOptions(func(ctx workflow.Context, _ []redisstate.Ref) error {
		ctx = workflow.WithActivityOptions(ctx, attempts(unlimited))
		return workflow.ExecuteActivity(ctx, "fail").Get(ctx, nil) // pipeline begins with read
	}, workflow.RegisterOptions{Name: "pipeline"})
	err := r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile("with-plugin"))
	if err == nil || !strings.Contains(err.Error(), "TMPRL1100") { // Temporal's code for nondeterminism
		t.Errorf("got %v; want a nondeterminism error", err)
	}
}

func newReplayer(t *testing.T, withPlugin bool, own ...interceptor.WorkerInterceptor) sdkworker.WorkflowReplayer {
	t.Helper()
	o := sdkworker.WorkflowReplayerOptions{Interceptors: own}
	if withPlugin {
		o.Plugins = []sdkworker.Plugin{newPlugin(t, "embedded://"+uuid.NewString())}
	}
	r, err := sdkworker.NewWorkflowReplayerWithOptions(o)
	must(t, err)
	return r
}

func recordPipeline(t *testing.T) {
	t.Helper()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL())
	plain := newPlainSetup(t)
	run, _ := s.runPipeline(ctx, t)
	writeGolden(t, "with-plugin", s.history(ctx, t, run))
	plain.servePipeline(t, readWithout)
	run = plain.start(ctx, t, pipeline, make([]redisstate.Ref, 3))
	must(t, run.Get(ctx, nil))
	writeGolden(t, "without-plugin", plain.history(ctx, t, run))
}

func writeGolden(t *testing.T, name string, h *history.History) {
	t.Helper()
	body, err := temporalproto.CustomJSONMarshalOptions{}.Marshal(h)
	must(t, err)
	must(t, os.WriteFile(goldenFile(name), append(body, '\n'), 0o600))
}
