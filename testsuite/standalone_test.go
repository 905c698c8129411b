package testsuite_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

func TestTransport_passes_the_requests_of_a_standalone_activity_through(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer provider.Close()
	fetch := func(ctx context.Context) (status int, err error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, provider.URL, nil)
		if err != nil {
			return 0, err
		}
		response, err := (&temporalredis.Transport{Base: provider.Client().Transport}).RoundTrip(request)
		if err != nil {
			return 0, err
		}
		return response.StatusCode, response.Body.Close()
	}
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	env.SetExecuteActivitiesInWorkflow(false)
	env.RegisterActivity(fetch)

	result, err := env.ExecuteActivity(fetch)
	testinfra.Must(t, err)
	var status int
	testinfra.Must(t, result.Get(&status))
	if status != http.StatusTooManyRequests {
		t.Errorf("got the status %d after %d requests; want the provider's 429", status, requests.Load())
	}
}

// After a wait of a second, a worker asks its server whether the activity is still wanted. The SDK's mock of the server
// would end the process at that request.
func TestStandaloneActivity_waits_for_a_lock_without_a_server(t *testing.T) {
	t.Parallel()
	lockKey := func(activity.Info) (string, error) { return "report", nil }
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{DefaultPolicy: interceptors.Critical, LockKey: lockKey}})
	env.SetExecuteActivitiesInWorkflow(false)
	var isReleased atomic.Bool
	report := func(context.Context) error {
		if !isReleased.Load() {
			t.Error("the activity has started while the test holds its lock")
		}
		return nil
	}
	env.RegisterActivity(report)
	release := env.HoldLock("report")
	time.AfterFunc(2*time.Second, func() {
		isReleased.Store(true)
		release()
	})

	_, err := env.ExecuteActivity(report)
	testinfra.Must(t, err)
}
