//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/nexus-rpc/sdk-go/nexus"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporalnexus"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// operating is the input of operateInHold.
type operating struct {
	Name           string // of the lock, the endpoint, and the operation's workflow
	Cancellation   workflow.NexusOperationCancellationType
	IsDisconnected bool
	Succeeds       bool
}

// operateInHold starts a Nexus operation inside a hold, and returns from the hold's function without its result.
func operateInHold(ctx workflow.Context, o operating) error {
	_ = interceptors.RunLocked(ctx, o.Name, func(ctx workflow.Context) error {
		if o.IsDisconnected {
			ctx, _ = workflow.NewDisconnectedContext(ctx)
		}
		options := workflow.NexusOperationOptions{CancellationType: o.Cancellation}
		operation := workflow.NewNexusClient(o.Name, "service").ExecuteOperation(ctx, "operation", o.Name, options)
		if err := operation.GetNexusOperationExecution().Get(ctx, nil); err != nil || o.Succeeds {
			return err
		}
		return errors.New("another step has failed")
	})
	return nil
}

// stubbornOperation ignores its cancellation, and ends at the signal "resume".
func stubbornOperation(ctx workflow.Context, _ string) (nexus.NoValue, error) {
	workflow.GetSignalChannel(ctx, "resume").Receive(ctx, nil)
	return nil, nil
}

func (s *setup) serveOperations(ctx context.Context, t *testing.T) {
	t.Helper()
	s.createEndpoint(ctx, t)
	service := nexus.NewService("service")
	must(t, service.Register(temporalnexus.NewWorkflowRunOperation("operation", stubbornOperation,
		func(_ context.Context, id string, _ nexus.StartOperationOptions) (client.StartWorkflowOptions, error) {
			return client.StartWorkflowOptions{ID: id}, nil
		})))
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(operateInHold)
		r.RegisterWorkflow(stubbornOperation)
		r.RegisterNexusService(service)
	})
}

// schedules returns a condition for the event that schedules an activity of a type.
func schedules(activityType string) func(*history.HistoryEvent) bool {
	return func(ev *history.HistoryEvent) bool {
		return ev.GetActivityTaskScheduledEventAttributes().GetActivityType().GetName() == activityType
	}
}

func TestReleaseWaitsForANexusOperationAsForAChild(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		operating
		isAwaited, hasTimer, hidesEnd bool
	}{
		"the default":    {isAwaited: true, hasTimer: true},
		"wait completed": {operating: operating{Cancellation: workflow.NexusOperationCancellationTypeWaitCompleted}, isAwaited: true},
		"wait requested": {operating: operating{Cancellation: workflow.NexusOperationCancellationTypeWaitRequested}, isAwaited: true, hidesEnd: true},
		"try cancel":     {operating: operating{Cancellation: workflow.NexusOperationCancellationTypeTryCancel}, isAwaited: true, hidesEnd: true},
		"a compensation": {operating: operating{IsDisconnected: true}, isAwaited: true},
		"abandon":        {operating: operating{Cancellation: workflow.NexusOperationCancellationTypeAbandon}},
		"a success":      {operating: operating{Succeeds: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
			s.serveOperations(ctx, t)
			test.Name = s.queue
			run := s.start(ctx, t, operateInHold, test.operating)
			wantMarkers := 1
			if test.isAwaited {
				wantMarkers++
				s.untilEvents(ctx, t, run, wantMarkers, enums.EVENT_TYPE_MARKER_RECORDED)
				if test.hidesEnd {
					s.untilPending(ctx, t, run, "the release waits", hasWaited(lingers))
				}
				if slices.ContainsFunc(s.history(ctx, t, run).GetEvents(), schedules(hold.ReleaseActivity)) {
					t.Error("the hold was released while the operation ran")
				}
				must(t, s.client.SignalWorkflow(ctx, s.queue, "", "resume", nil))
			}
			must(t, run.Get(ctx, nil))

			// Workers of 1.0 can take a run without the second marker.
			recorded := s.history(ctx, t, run)
			markers := len(eventsOfType(recorded.GetEvents(), enums.EVENT_TYPE_MARKER_RECORDED))
			hasTimer := len(eventsOfType(recorded.GetEvents(), enums.EVENT_TYPE_TIMER_STARTED)) > 0
			if markers != wantMarkers || hasTimer != test.hasTimer {
				t.Errorf("got %d markers, and a timer: %t; want %d and %t", markers, hasTimer, wantMarkers, test.hasTimer)
			}
			const withPlugin = true
			r := newReplayer(t, withPlugin)
			r.RegisterWorkflow(operateInHold)
			must(t, r.ReplayWorkflowHistory(quiet, recorded))
		})
	}
}
