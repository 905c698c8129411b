//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
)

// Server 1.32 validates the whole retry policy when an update changes a part of it. The hook responds as it does.
func TestActivityWithOneAttemptAndInvalidIntervalsIsRequeued(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, waitingForLocks(brief))
	s.beforeRequests(t, func(_ context.Context, request any) error {
		update, _ := request.(*workflowservice.UpdateActivityOptionsRequest)
		isFirstRequeue := update.GetActivityOptions().GetRetryPolicy().GetMaximumAttempts() == 2
		fields := update.GetUpdateMask().GetPaths()
		if isFirstRequeue && slices.Contains(fields, "retry_policy.maximum_attempts") && !slices.Contains(fields, "retry_policy.maximum_interval") {
			return status.Error(codes.InvalidArgument, "MaximumInterval cannot be less than InitialInterval on retry policy.")
		}
		return nil
	})
	var code failing
	s.serve(t, sdkworker.Options{}, code.act)

	lease := s.hold(ctx, t, s.queue)
	options := attempts(1)
	options.RetryPolicy = &temporal.RetryPolicy{MaximumAttempts: 1, MaximumInterval: 500 * time.Millisecond}
	run := s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
	s.untilPending(ctx, t, run, "the attempt was requeued", pastAttempt(1))
	must(t, lease.Release(ctx))
	code.wantRuns(ctx, t, run, 1)
}

type busyError struct{}

func (busyError) Error() string { return "busy" }
func (busyError) Unwrap() error { return locking.ErrNotAcquired }

// The first attempt is an eager task, for which the SDK's info has no retry policy.
func TestErrorThatThePolicyListsAsNonRetryableIsNotRetried(t *testing.T) {
	t.Parallel()
	s := newSetup(t, redistest.Shared(t).URL())
	var runs atomic.Int32
	s.serve(t, sdkworker.Options{}, func(context.Context) error {
		runs.Add(1)
		return busyError{}
	})
	options := attempts(3)
	options.RetryPolicy.NonRetryableErrorTypes = []string{"busyError"}
	err := s.run(testContext(t), t, callActivities, calls{Options: options})
	if app, ok := errors.AsType[*temporal.ApplicationError](err); !ok || app.Type() != "busyError" || runs.Load() != 1 {
		t.Errorf("got %v after %d runs; want a busyError after 1", err, runs.Load())
	}
}
