//go:build integration

package e2e

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	sdkworker "go.temporal.io/sdk/worker"

	temporalredis "github.com/compozy/temporal-redis"
)

func TestWaitsInTheCodeEndBeforeAShortStopTimeout(t *testing.T) {
	t.Parallel()
	const stopTimeout = 6 * time.Second
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "240")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	t.Cleanup(provider.Close)
	save := func(ctx context.Context) error {
		_, err := temporalredis.SaveConfigs(ctx, temporalredis.Entry{ID: "any", Value: 1})
		return err
	}
	for name, test := range map[string]struct {
		code func(context.Context) error
		want string
	}{
		"a request through the Transport": {code: generateAt(provider.URL), want: "429 Too Many Requests"},
		"a call of a store":               {code: save, want: "RedisUnavailable"},
		"several calls of a store": {want: "RedisUnavailable", code: func(ctx context.Context) (err error) {
			<-activity.GetWorkerStopChannel(ctx)
			for range 4 {
				err = save(ctx)
			}
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s, other := newCuttable(t), newPlainSetup(t)
			other.queue = s.queue
			other.serveWorkflows(t)
			entered, outlasted := make(chan struct{}), make(chan error, 1)
			w := s.serve(t, sdkworker.Options{DisableWorkflowWorker: true, WorkerStopTimeout: stopTimeout}, func(ctx context.Context) error {
				close(entered)
				defer func() { outlasted <- context.Cause(ctx) }() // the SDK cancels ctx when the stop timeout is over
				return test.code(ctx)
			})
			s.cut(ctx, t)
			run := other.start(ctx, t, callActivities, calls{Options: attempts(1)})
			<-entered
			w.Stop()
			if cause := <-outlasted; cause != nil {
				t.Fatalf("the code has outlasted the stop timeout: %v", cause)
			}
			if err := run.Get(ctx, nil); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v; want %s", err, test.want)
			}
		})
	}
}
