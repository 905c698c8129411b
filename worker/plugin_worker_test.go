package worker_test

import (
	"reflect"
	"testing"

	sdkworker "go.temporal.io/sdk/worker"
)

func TestConfigureWorker_sets_pollers(t *testing.T) {
	t.Parallel()
	atLeastEight := sdkworker.NewPollerBehaviorAutoscaling(sdkworker.PollerBehaviorAutoscalingOptions{
		InitialNumberOfPollers: 8,
		MinimumNumberOfPollers: 8,
	})
	atMostTwo := sdkworker.NewPollerBehaviorSimpleMaximum(sdkworker.PollerBehaviorSimpleMaximumOptions{MaximumNumberOfPollers: 2})
	for name, test := range map[string]struct {
		given                      sdkworker.Options
		keepPollers                bool
		wantActivity, wantWorkflow sdkworker.PollerBehavior
	}{
		"that are unset": {
			wantActivity: atLeastEight,
			wantWorkflow: atLeastEight,
		},
		"but keeps numbers of pollers": {
			given:        sdkworker.Options{MaxConcurrentActivityTaskPollers: 3},
			wantWorkflow: atLeastEight,
		},
		"but keeps poller behaviors": {
			given:        sdkworker.Options{WorkflowTaskPollerBehavior: atMostTwo},
			wantActivity: atLeastEight,
			wantWorkflow: atMostTwo,
		},
		"but not with KeepPollers": {keepPollers: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions()
			o.KeepPollers = test.keepPollers
			plugin := newPlugin(t, o)

			got := test.given
			configure := sdkworker.PluginConfigureWorkerOptions{WorkerInstanceKey: "one", TaskQueue: "q", WorkerOptions: &got}
			for range 2 { // the plugin is on the client and on the worker
				if err := plugin.ConfigureWorker(t.Context(), configure); err != nil {
					t.Fatal(err)
				}
			}

			if !reflect.DeepEqual(got.ActivityTaskPollerBehavior, test.wantActivity) {
				t.Errorf("got the activity pollers %+v; want %+v", got.ActivityTaskPollerBehavior, test.wantActivity)
			}
			if !reflect.DeepEqual(got.WorkflowTaskPollerBehavior, test.wantWorkflow) {
				t.Errorf("got the workflow pollers %+v; want %+v", got.WorkflowTaskPollerBehavior, test.wantWorkflow)
			}
			if got.MaxConcurrentActivityTaskPollers != test.given.MaxConcurrentActivityTaskPollers || got.MaxConcurrentWorkflowTaskPollers != 0 {
				t.Error("the plugin sets numbers of pollers, which switch off Temporal's scaling")
			}
			if eager := got.MaxEagerActivityReservationsPerWorkflowTask; (eager == nil) != test.keepPollers {
				t.Errorf("got %v eager activities of a workflow task; want a number unless KeepPollers is set", eager)
			}
			if len(got.Interceptors) != 1 {
				t.Errorf("got %d interceptors; want 1", len(got.Interceptors))
			}
		})
	}
}
