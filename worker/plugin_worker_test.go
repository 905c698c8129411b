package worker_test

import (
	"reflect"
	"testing"

	sdkworker "go.temporal.io/sdk/worker"
)

func TestConfigureWorker_sets_eager_activities_and_no_pollers(t *testing.T) {
	t.Parallel()
	atMostTwo := sdkworker.NewPollerBehaviorSimpleMaximum(sdkworker.PollerBehaviorSimpleMaximumOptions{MaximumNumberOfPollers: 2})
	for name, test := range map[string]struct {
		given       sdkworker.Options
		keepPollers bool
		wantEager   *int
	}{
		"with default options": {wantEager: new(8)},
		"with the program's own": {
			given: sdkworker.Options{
				MaxConcurrentActivityTaskPollers: 3, WorkflowTaskPollerBehavior: atMostTwo, MaxEagerActivityReservationsPerWorkflowTask: new(5),
			},
			wantEager: new(5),
		},
		"with KeepPollers": {keepPollers: true},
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

			pollersOf := func(o sdkworker.Options) []any {
				return []any{o.MaxConcurrentActivityTaskPollers, o.MaxConcurrentWorkflowTaskPollers, o.ActivityTaskPollerBehavior, o.WorkflowTaskPollerBehavior}
			}
			if !reflect.DeepEqual(pollersOf(got), pollersOf(test.given)) {
				t.Errorf("got the pollers %+v; want %+v", pollersOf(got), pollersOf(test.given))
			}
			if eager := got.MaxEagerActivityReservationsPerWorkflowTask; !reflect.DeepEqual(eager, test.wantEager) {
				t.Errorf("got %v eager activities of a workflow task; want %v", eager, test.wantEager)
			}
			if len(got.Interceptors) != 2 {
				t.Errorf("got %d interceptors; want the first and the last", len(got.Interceptors))
			}
		})
	}
}
