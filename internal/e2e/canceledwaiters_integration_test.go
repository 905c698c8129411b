//go:build integration

package e2e

import (
	"context"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Promise: The code of an activity that was canceled or terminated during a wait of a second or more does not start
func TestCodeOfAnUnwantedActivityDoesNotStart(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ terminates, pluginOnWorker bool }{
		"canceled":   {},
		"terminated": {terminates: true},
		"canceled, on a client without the plugin":   {pluginOnWorker: true},
		"terminated, on a client without the plugin": {terminates: true, pluginOnWorker: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			ended := make(chan error, 1)
			o := observedBy(&observer{begins: func([]any) {}, ends: func(err error) { ended <- err }})
			if test.pluginOnWorker {
				s.client = newPlainSetup(t).client
				o.Plugins = []sdkworker.Plugin{s.plugin}
			}
			s.serve(t, o, func(context.Context) error {
				t.Error("the code has started")
				return nil
			})

			lease := s.hold(ctx, t, s.queue)
			options := attempts(1)
			options.WaitForCancellation = true
			run := s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
			s.untilPending(ctx, t, run, "the activity waits", hasWaited(2*time.Second))
			s.withdraw(ctx, t, run, test.terminates)
			must(t, lease.Release(ctx))

			<-ended
			if err := run.Get(ctx, nil); !test.terminates && !temporal.IsCanceledError(err) {
				t.Errorf("got %v; want the activity to be reported as canceled", err)
			}
			must(t, s.hold(ctx, t, s.queue).Release(ctx))
		})
	}
}

// withdraw terminates a run, or cancels it and waits until its activity is asked to cancel.
func (s *setup) withdraw(ctx context.Context, t *testing.T, run client.WorkflowRun, terminates bool) {
	t.Helper()
	if terminates {
		must(t, s.client.TerminateWorkflow(ctx, run.GetID(), "", "withdrawn"))
		return
	}
	must(t, s.client.CancelWorkflow(ctx, run.GetID(), ""))
	s.untilPending(ctx, t, run, "the activity is asked to cancel", func(a *pendingActivity) bool { return !isStarted(a) })
}
