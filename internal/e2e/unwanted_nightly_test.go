//go:build integration && nightly

package e2e

import (
	"context"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Promise: The holder of a lock or permit is canceled within about 30 s after Temporal has given up on it
func TestHolderThatHangsIsCanceled(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		heartbeatTimeout time.Duration
		terminates       bool
	}{
		"after its heartbeat timeout":                 {heartbeatTimeout: 2 * time.Second},
		"after a termination":                         {terminates: true},
		"after a termination, before a later timeout": {terminates: true, heartbeatTimeout: 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			holds := make(chan struct{})
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				close(holds)
				<-ctx.Done()
				return ctx.Err()
			})
			options := attempts(1)
			options.StartToCloseTimeout, options.HeartbeatTimeout = time.Hour, test.heartbeatTimeout
			run := s.start(ctx, t, callActivities, calls{Options: options, Lock: s.queue})
			<-holds
			if test.terminates {
				s.withdraw(ctx, t, run, true)
			}

			soon, cancel := context.WithTimeout(ctx, 40*time.Second)
			defer cancel()
			must(t, s.hold(soon, t, s.queue).Release(ctx))
		})
	}
}

// The worker does not see heartbeats that are sent with the task token, for example by a subprocess.
func TestHolderWhoseHeartbeatsComeFromElsewhereIsNotCanceled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	elsewhere := newPlainSetup(t).client
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		for range 20 {
			if err := elsewhere.RecordActivityHeartbeat(ctx, activity.GetInfo(ctx).TaskToken); err != nil {
				return err
			}
			<-time.After(tight / 8)
		}
		return ctx.Err()
	})
	options := attempts(1)
	options.HeartbeatTimeout = tight
	must(t, s.run(ctx, t, callActivities, calls{Options: options, Lock: s.queue}))
}
