//go:build integration && nightly

package e2e

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"golang.org/x/time/rate"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// actionLimit is a mock of Temporal Cloud's limit of Actions. Unlike the limit of the open-source server, it rejects no
// poll, so a worker takes all waiters before it notices the limit. Cloud's documentation is unclear about updates and
// pauses, so they count. So does each failure, for the retry that follows.
type actionLimit struct {
	actions            *rate.Limiter
	accepted, rejected atomic.Int64
}

func (l *actionLimit) admit(_ context.Context, request any) error {
	switch request.(type) {
	case *workflowservice.RecordActivityTaskHeartbeatRequest, *workflowservice.RespondActivityTaskFailedRequest,
		*workflowservice.UpdateActivityOptionsRequest, *workflowservice.PauseActivityRequest, *workflowservice.UnpauseActivityRequest:
		if !l.actions.Allow() {
			l.rejected.Add(1)
			return serviceerror.ToStatus(serviceerror.NewResourceExhausted(enums.RESOURCE_EXHAUSTED_CAUSE_APS_LIMIT, "over the limit")).Err()
		}
		l.accepted.Add(1)
	}
	return nil
}

// Without throttling, these waiters would need 66 requests a second.
func TestWaitersOutlastAnOutageAtALimitOfActions(t *testing.T) {
	const workflows, activities, actionsPerSecond, outage = 30, 10, 20, time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	server := redistest.Start(t)
	plugin := newPlugin(t, server.URL())
	limit := &actionLimit{actions: rate.NewLimiter(actionsPerSecond, 2*actionsPerSecond)}
	s := dialSetup(t, client.Options{Plugins: []client.Plugin{plugin, &dialing{option: requestHook(limit.admit).dialOption()}}})
	s.plugin = plugin
	s.serve(t, sdkworker.Options{}, succeed)
	s.untilReady(ctx, t)

	server.Kill()
	s.untilNotReady(ctx, t)
	began := time.Now()
	var runs []client.WorkflowRun
	for range workflows {
		runs = append(runs, s.start(ctx, t, callActivities, calls{N: activities, Options: attempts(1), Policy: needsRedis}))
	}
	<-time.After(outage)
	server.MustRestart(t)

	failed := 0
	for _, run := range runs {
		if run.Get(ctx, nil) != nil {
			failed++
		}
	}
	t.Logf("%d of %d workflows have failed in %.0f s; %d Actions were accepted, and %d rejected",
		failed, workflows, time.Since(began).Seconds(), limit.accepted.Load(), limit.rejected.Load())
	if failed > 0 || limit.rejected.Load() == 0 {
		t.Error("want rejected Actions, and no failed workflow")
	}
}
