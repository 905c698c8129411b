package worker_test

import (
	"context"
	"errors"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
)

// runActivity executes an activity that succeeds, in the SDK's test environment. ran tells whether its code ran.
func runActivity(o sdkworker.Options) (ran bool, err error) {
	var suite sdktestsuite.WorkflowTestSuite
	env := suite.NewTestActivityEnvironment()
	env.SetWorkerOptions(o)
	code := func(context.Context) error {
		ran = true
		return nil
	}
	env.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: "act"})
	_, err = env.ExecuteActivity("act")
	return ran, err
}

func TestActivity_of_another_Temporal_namespace_fails_a_test_only_if_it_needs_Redis(t *testing.T) {
	t.Parallel()
	o := testOptions() // without a client the plugin serves "default", which is not the test environment's
	if ran, err := runActivity(sdkworker.Options{Plugins: []sdkworker.Plugin{newPlugin(t, o)}}); !ran || err != nil {
		t.Errorf("got %v from a plain activity, which has run: %t; want a success", err, ran)
	}
	o.DefaultPolicy = interceptors.Critical
	_, err := runActivity(sdkworker.Options{Plugins: []sdkworker.Plugin{newPlugin(t, o)}})
	wantErrorWith(t, err, interceptors.PolicyInvalid, "TemporalNamespace")
}

// stoppedHost is a host whose worker has stopped.
type stoppedHost struct{ wiring.NoRedis }

func (stoppedHost) Enter() (wiring.Resources, func(), error) {
	return wiring.Resources{}, nil, errors.New("stopped")
}

func TestActivity_runs_during_a_stop_only_if_it_needs_no_Redis(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		policy   interceptors.Policy
		wantsRun bool
	}{
		"plain":    {wantsRun: true},
		"critical": {policy: interceptors.Critical, wantsRun: false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inbound, err := interceptors.NewWorker(stoppedHost{}, interceptors.Options{DefaultPolicy: test.policy, Registerer: prometheus.NewRegistry()})
			if err != nil {
				t.Fatal(err)
			}

			ran, err := runActivity(sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{inbound}})
			if ran != test.wantsRun {
				t.Errorf("ran: got %v; want %v", ran, test.wantsRun)
			}
			if succeeded := err == nil; succeeded != ran {
				t.Errorf("got the error %v; want one exactly if the code did not run", err)
			}
		})
	}
}
