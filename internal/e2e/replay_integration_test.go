//go:build integration

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// goldens are the recorded histories in testdata, with their workflows. Workers with and
// without the plugin ran them. `make nightly` has more.
var goldens = map[string]any{"with-plugin": pipeline, "without-plugin": pipeline}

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
