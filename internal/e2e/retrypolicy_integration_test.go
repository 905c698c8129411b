//go:build integration

package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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
