//go:build integration

package e2e

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"uuid"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/api/temporalproto"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

var record = flag.Bool("record", false, "record the golden histories again")

func goldenFile(name string) string { return filepath.Join("testdata", name+".json") }

func newReplayer(t *testing.T, withPlugin bool, own ...interceptor.WorkerInterceptor) sdkworker.WorkflowReplayer {
	t.Helper()
	o := sdkworker.WorkflowReplayerOptions{Interceptors: own}
	if withPlugin {
		o.Plugins = []sdkworker.Plugin{newPlugin(t, "embedded://"+uuid.New().String())}
	}
	r, err := sdkworker.NewWorkflowReplayerWithOptions(o)
	must(t, err)
	return r
}

func writeGolden(t *testing.T, name string, h *history.History) {
	t.Helper()
	body, err := temporalproto.CustomJSONMarshalOptions{}.Marshal(h)
	must(t, err)
	must(t, os.WriteFile(goldenFile(name), append(body, '\n'), 0o600))
}

func eventsOfType(events []*history.HistoryEvent, kind enums.EventType) []*history.HistoryEvent {
	return slices.DeleteFunc(slices.Clone(events), func(ev *history.HistoryEvent) bool { return ev.GetEventType() != kind })
}

// untilEvents waits until the history of a run has n events of a type.
func (s *setup) untilEvents(ctx context.Context, t *testing.T, run client.WorkflowRun, n int, kind enums.EventType) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, "the history has "+kind.String(), func() bool {
		return len(eventsOfType(s.history(ctx, t, run).GetEvents(), kind)) >= n
	})
}
