//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func startWithStandaloneActivities(t *testing.T) *devserver.Server {
	t.Helper()
	server, err := devserver.Start(testContext(t), map[string]string{
		"activity.enableStandalone": "true", "history.enableChasm": "true", "history.enableTransitionHistory": "true",
	})
	must(t, err)
	t.Cleanup(server.Stop)
	return server
}

func TestFunctionsInAStandaloneActivityWorkOrFailWithoutRetries(t *testing.T) {
	t.Parallel()
	server := startWithStandaloneActivities(t)
	for name, test := range map[string]struct {
		hasLockAndLimit bool
		remedies        map[string]string // by the functions that fail
	}{
		"with the default options": {
			remedies: map[string]string{"Config": "as an argument", "Fence": "LockKey", "Spend": "QueueLimits", "Backoff": "QueueLimits"},
		},
		"with a lock and a queue limit": {hasLockAndLimit: true, remedies: map[string]string{"Config": "as an argument"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, queue := testContext(t), newID()
			plugin := newPlugin(t, redistest.Shared(t).URL(), func(o *worker.Options) {
				if test.hasLockAndLimit {
					o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: 1, TokensPerMinute: 1000}}
					o.Policies = map[string]interceptors.Policy{"act": interceptors.Critical}
					o.LockKey = func(info activity.Info) (string, error) { return info.TaskQueue, nil }
				}
			})
			s := dialSetup(t, client.Options{HostPort: server.Addr(), Plugins: []client.Plugin{plugin}})
			s.queue = queue
			functions := rootFunctions(rejectingOnce(t))
			var runs counts
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				register(r, "act", func(ctx context.Context, function string) error {
					runs.add(function)
					return functions[function](ctx)
				})
			})
			for function := range functions {
				wantOutcome(t, function, s.runStandalone(ctx, t, function), test.remedies[function])
				if runs.of(function) != 1 {
					t.Errorf("%s: the code ran %d times; want once", function, runs.of(function))
				}
			}
		})
	}
}

func TestForwardedFieldIsIgnoredInAStandaloneActivity(t *testing.T) {
	t.Parallel()
	server := startWithStandaloneActivities(t)
	for relay, options := range relays() {
		t.Run(relay, func(t *testing.T) {
			t.Parallel()
			ctx := withLabel(testContext(t), t)
			options.HostPort = server.Addr()
			s := newSetupOn(t, true, options, nil)
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				r.RegisterWorkflow(dispatch)
				register(r, "act", func(ctx context.Context, _ string) (string, error) { return describeCall(ctx) })
				register(r, "start", func(ctx context.Context, _ []redisstate.Ref) ([]string, error) {
					handle, err := s.startStandalone(ctx, "")
					if err != nil {
						return nil, err
					}
					got := make([]string, 1)
					return got, handle.Get(ctx, &got[0])
				})
			})
			must(t, s.runStandalone(ctx, t, "")) // skips the test on an old server
			for _, from := range []string{"an activity", "a hold"} {
				wantDescriptions(ctx, t, s.start(ctx, t, dispatch, from, s.saveNamed(ctx, t, "dispatcher")), []string{"label"})
			}
		})
	}
}

// rejectingOnce returns the URL of an API that rejects its first request.
func rejectingOnce(t *testing.T) string {
	t.Helper()
	var hasRejected atomic.Bool
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !hasRejected.Swap(true) {
			w.Header().Set("Retry-After", "2")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(api.Close)
	return api.URL
}

// runStandalone runs the activity "act" without a workflow, with up to three attempts, and returns its error.
func (s *setup) runStandalone(ctx context.Context, t *testing.T, argument string) error {
	t.Helper()
	handle, err := s.startStandalone(ctx, argument)
	if _, isTooOld := errors.AsType[*serviceerror.Unimplemented](err); isTooOld {
		t.Skipf("standalone activities need Temporal 1.31: %v", err)
	}
	must(t, err)
	return handle.Get(ctx, nil)
}

func (s *setup) startStandalone(ctx context.Context, argument string) (client.ActivityHandle, error) {
	options := client.StartActivityOptions{ID: newID(), TaskQueue: s.queue, StartToCloseTimeout: time.Minute, RetryPolicy: attempts(3).RetryPolicy}
	return s.client.ExecuteActivity(ctx, options, "act", argument)
}
