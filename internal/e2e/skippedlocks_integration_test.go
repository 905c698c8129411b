//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// lockAndPause asks for a lock in one of three ways, and runs "act" with it before and after the signal "resume".
func lockAndPause(ctx workflow.Context, way string) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(withSpare))
	name := workflow.GetInfo(ctx).WorkflowExecution.ID
	switch way {
	case "WithLock":
		ctx = interceptors.WithLock(ctx, name)
	case "WithLimit":
		ctx = interceptors.WithLimit(ctx, name, 1)
	default:
		ctx = interceptors.WithPolicy(ctx, interceptors.Critical)
	}
	err := workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
	workflow.GetSignalChannel(ctx, "resume").Receive(ctx, nil)
	return errors.Join(err, workflow.ExecuteActivity(ctx, "act").Get(ctx, nil))
}

func TestWorkflowWorkerWithoutThePluginSchedulesNoLockedActivity(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		way       string
		scheduled int // by a worker with the plugin, before the other one takes over
	}{{"WithLock", 0}, {"WithLimit", 0}, {"Critical", 0}, {"WithLock", 1}, {"Critical", 1}} {
		t.Run(test.way+strconv.Itoa(test.scheduled), func(t *testing.T) {
			t.Parallel()
			ctx, s, plain := testContext(t), newSetup(t, redistest.Shared(t).URL()), newPlainSetup(t)
			plain.queue = s.queue
			run := s.start(ctx, t, lockAndPause, test.way)
			if test.scheduled > 0 {
				w := s.serveHolds(t, sdkworker.Options{}, succeed, lockAndPause)
				s.untilEvents(ctx, t, run, 2, enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED)
				w.Stop()
			}
			withoutPlugin := plain.serveHolds(t, sdkworker.Options{}, succeed, lockAndPause)
			s.resume(ctx, t, run)
			var events []*history.HistoryEvent
			testinfra.EventuallyContext(ctx, t, "a workflow task fails with the remedy", func() bool {
				events = s.history(ctx, t, run).GetEvents()
				return slices.ContainsFunc(events, func(ev *history.HistoryEvent) bool {
					return strings.Contains(ev.GetWorkflowTaskFailedEventAttributes().GetFailure().GetMessage(), "give it to that worker's client")
				})
			})
			if got := len(eventsOfType(events, enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED)); got != test.scheduled {
				t.Errorf("got %d activities; want %d", got, test.scheduled)
			}
			withoutPlugin.Stop()
			s.serveHolds(t, sdkworker.Options{}, succeed, lockAndPause)
			must(t, run.Get(ctx, nil))

			replayer := sdkworker.NewWorkflowReplayer()
			replayer.RegisterWorkflow(lockAndPause)
			must(t, replayer.ReplayWorkflowHistory(quiet, s.history(ctx, t, run)))
		})
	}
}

// likeASession is the name of an activity that is not one of the SDK's.
const likeASession = "internalSessionCleanup"

// leaveLikeASession leaves an activity open in a hold, and schedules another one with an invalid lock.
func leaveLikeASession(ctx workflow.Context, name string) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	_ = workflow.ExecuteActivity(interceptors.WithLock(ctx, ""), likeASession).Get(ctx, nil)
	return interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error {
		workflow.ExecuteActivity(ctx, likeASession)
		return nil
	})
}

// lockManyRows gives an activity more locks than it may have.
func lockManyRows(ctx workflow.Context, name string) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	for row := range 1001 {
		ctx = interceptors.WithLock(ctx, name+strconv.Itoa(row))
	}
	_ = workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
	return nil
}

// Workers of 1.0.2 have recorded these histories. This version would issue other commands, or reject the calls.
func TestHistoriesFromBeforeTheNewEndingsReplay(t *testing.T) {
	t.Parallel()
	const withPlugin = true
	r := newReplayer(t, withPlugin)
	for _, w := range []any{continueInHold, continueAfterActivity, operateInHold, leaveLikeASession, lockManyRows} {
		r.RegisterWorkflow(w)
	}
	for _, name := range []string{"continues", "continues-after-activity", "operation", "like-a-session", "many-locks"} {
		if err := r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile("programs-1.0.2/"+name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReleaseWaitsForAnActivityThatIsNamedLikeASession(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(leaveLikeASession)
		register(r, likeASession, func(context.Context) error { return nil })
	})
	run := s.start(ctx, t, leaveLikeASession, s.queue)
	must(t, run.Get(ctx, nil))
	events := s.history(ctx, t, run).GetEvents()
	beforeRelease := events[:slices.IndexFunc(events, schedules(hold.ReleaseActivity))]
	failed := len(eventsOfType(beforeRelease, enums.EVENT_TYPE_ACTIVITY_TASK_FAILED))
	completed := len(eventsOfType(beforeRelease, enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED))
	if failed != 1 || completed != 2 {
		t.Errorf("got %d failures and %d results before the release; want the invalid lock, AcquireHold and the open activity", failed, completed)
	}
}
