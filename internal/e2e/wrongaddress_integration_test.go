//go:build integration

package e2e

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

func TestWrongAddressShowsInTheLogAndInTemporal(t *testing.T) {
	t.Parallel()
	for name, mistype := range map[string]func(o *worker.Options, url string){
		"of Redis":           func(o *worker.Options, url string) { o.Redis.URL = url },
		"of the lock master": func(o *worker.Options, url string) { o.LockURLs = []string{url} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			port, err := loopback.Port()
			must(t, err)
			t.Cleanup(func() { loopback.Release(port) })
			wrong := loopback.Address(port)
			var log telemetrytest.Log
			s := newSetup(t, redistest.Shared(t).URL(), withoutRedisRetries, func(o *worker.Options) {
				mistype(o, "redis://:C4n4ry@"+wrong)
				o.Logger = slog.New(slog.NewTextHandler(&log, nil))
				o.Pause.HoldFor, o.RetryDelay, o.FlushTimeout = time.Hour, brief, brief
			})
			other := newSetup(t, redistest.Shared(t).URL())
			other.queue = s.queue
			other.serveWorkflows(t)

			run := other.start(ctx, t, callActivities, calls{Lock: newID(), Options: attempts(1)}) // it is pending only if no attempt counts
			testinfra.EventuallyContext(ctx, t, "the task is waiting for a worker", func() bool {
				described, err := other.describe(ctx, run.GetID(), "")
				return err == nil && len(described.GetPendingActivities()) > 0
			})
			s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, succeed)
			var shown string
			testinfra.EventuallyContext(ctx, t, "Temporal shows the address", func() bool {
				described, err := other.describe(ctx, run.GetID(), "")
				must(t, err)
				for _, pending := range described.GetPendingActivities() {
					shown = pending.GetLastFailure().GetMessage()
				}
				return strings.Contains(shown, "never reached Redis at "+wrong)
			})
			testinfra.EventuallyContext(ctx, t, "the log has an error with the address", func() bool { // from the health monitor
				return len(logLines(&log, "ERROR.*never reached Redis.*"+wrong)) > 0
			})
			if strings.Contains(log.String()+shown, "C4n4ry") {
				t.Errorf("got the failure %q and the log %s; want no password", shown, log.String())
			}
		})
	}
}

// In the queue, that timeout could fail the activity, and Temporal never retries it.
func TestRedisThatWasNeverReachedKeepsAnActivityWithScheduleToStart(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	server.Kill()
	s := newSetup(t, server.URL(), withoutRedisRetries, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = time.Hour, brief })
	s.serve(t, sdkworker.Options{}, succeed)
	options := attempts(1)
	options.ScheduleToStartTimeout = time.Minute
	run := s.start(ctx, t, callActivities, calls{Lock: newID(), Options: options})

	s.untilAll(ctx, t, run, 1, hasWaited(10*brief))
	if first := s.pending(ctx, t, run, func(a *pendingActivity) bool { return a.GetAttempt() == 1 }); len(first) != 1 {
		t.Error("the activity was requeued")
	}
	server.MustRestart(t)
	must(t, run.Get(ctx, nil))
}

// Redis may just be starting later than the worker.
func TestRedisThatWasNeverReachedCostsNoAttemptWithoutRequeues(t *testing.T) {
	t.Parallel()
	for name, pause := range map[string]interceptors.Pause{"Attempts": {Attempts: interceptors.Off}, "Retry": {Retry: interceptors.Off}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			server := redistest.Start(t)
			server.Kill()
			s := newSetup(t, server.URL(), withoutRedisRetries, func(o *worker.Options) { o.Pause, o.RetryDelay = pause, brief })
			s.serve(t, sdkworker.Options{}, succeed)
			run := s.start(ctx, t, callActivities, calls{Lock: newID(), Options: attempts(1)})
			s.untilWaiting(ctx, t, 1)

			<-time.After(10 * brief) // outlasts a short wait
			server.MustRestart(t)
			must(t, run.Get(ctx, nil))
		})
	}
}
