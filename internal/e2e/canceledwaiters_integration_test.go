//go:build integration

package e2e

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Promise: canceled-never-starts
func TestActivityCanceledOrTerminatedWhileWaitingDoesNotStart(t *testing.T) {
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

// The wait is shorter than a second, and the attempt learns of the termination from the heartbeat that ends the wait.
func TestCodeDoesNotStartAfterTheLastHeartbeatOfItsWaitWasRejected(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	waits, ended := make(chan struct{}), make(chan error, 1)
	var heartbeats atomic.Int32
	rejectSecond := func(ctx context.Context, method string, in, out any, c *grpc.ClientConn, send grpc.UnaryInvoker, o ...grpc.CallOption) error {
		if _, isHeartbeat := in.(*workflowservice.RecordActivityTaskHeartbeatRequest); !isHeartbeat {
			return send(ctx, method, in, out, c, o...)
		}
		if heartbeats.Add(1) > 1 {
			return status.Error(codes.NotFound, "workflow execution already completed")
		}
		close(waits)
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	o := observedBy(&observer{begins: func([]any) {}, ends: func(err error) { ended <- err }})
	dial := client.ConnectionOptions{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(rejectSecond)}}
	s := newSetupOn(t, true, client.Options{ConnectionOptions: dial}, &o)
	s.serve(t, o, func(context.Context) error {
		t.Error("the code has started")
		return nil
	})

	lease := s.hold(ctx, t, s.queue)
	options := attempts(1)
	options.HeartbeatTimeout = time.Minute
	s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
	<-waits
	must(t, lease.Release(ctx))
	<-ended
	must(t, s.hold(ctx, t, s.queue).Release(ctx))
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

// Promise: lost-holder-canceled
func TestHolderThatHangsIsCanceledAfterItsHeartbeatTimeout(t *testing.T) {
	t.Parallel()
	wantLockOfHangingHolder(t, hangingHolder{heartbeatTimeout: 2 * time.Second})
}

// hangingHolder describes why Temporal gives up on an activity that holds a lock.
type hangingHolder struct {
	heartbeatTimeout time.Duration
	terminates       bool
}

func wantLockOfHangingHolder(t *testing.T, test hangingHolder) {
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	holds := make(chan struct{})
	var runs atomic.Int32
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if runs.Add(1) > 1 {
			return nil
		}
		close(holds)
		<-ctx.Done()
		return ctx.Err()
	})
	options := attempts(unlimited) // a busy server can lose a task
	options.StartToCloseTimeout, options.HeartbeatTimeout = time.Hour, test.heartbeatTimeout
	run := s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
	<-holds
	if test.terminates {
		s.withdraw(ctx, t, run, true)
	}

	soon, cancel := context.WithTimeout(ctx, 40*time.Second)
	defer cancel()
	must(t, s.hold(soon, t, s.queue).Release(ctx))
}
