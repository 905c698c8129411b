package interceptors

import (
	"log/slog"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
)

func TestHeader_has_a_field_for_the_maximum_interval_only_if_nothing_else_shows_it(t *testing.T) {
	t.Parallel()
	var suite testsuite.WorkflowTestSuite
	suite.SetLogger(log.NewStructuredLogger(slog.New(slog.DiscardHandler)))
	for name, test := range map[string]struct {
		retry           temporal.RetryPolicy
		pause           Mode
		want, wantField time.Duration
	}{
		"the default policy":  {want: 100 * time.Second},
		"a maximum":           {retry: temporal.RetryPolicy{MaximumInterval: time.Minute}, want: time.Minute, wantField: time.Minute},
		"an initial interval": {retry: temporal.RetryPolicy{InitialInterval: 3 * time.Second}, want: 5 * time.Minute, wantField: 5 * time.Minute},
		"a wait for Redis":    {retry: temporal.RetryPolicy{InitialInterval: 3 * time.Second}, pause: On, want: 5 * time.Minute},
	} {
		var e callHeader
		suite.NewTestWorkflowEnvironment().ExecuteWorkflow(func(ctx workflow.Context) error {
			e.noteOptions(workflow.WithRetryPolicy(ctx, test.retry), "act", Policy{Pause: test.pause})
			return nil
		})
		if got := e.configuredMaxInterval(); got != test.want || e.MaxInterval != test.wantField || (e.Original != nil) != (test.pause == On) {
			t.Errorf("%s: got %v from %+v; want %v, and the field %v", name, got, e, test.want, test.wantField)
		}
	}
}

func TestCallOf_reads_the_configured_options_from_each_kind_of_header(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		header callHeader
		want   activitytask.Call
	}{
		"no options":   {},
		"the attempts": {header: callHeader{Attempts: new(int32(3))}, want: activitytask.Call{Known: true, Attempts: 3}},
		"widened options": {
			header: callHeader{Original: &original{Bound: 4, StartToClose: time.Minute}},
			want:   activitytask.Call{Known: true, Attempts: 4, StartToClose: time.Minute},
		},
	} {
		payload, err := encodeHeader(test.header)
		if err != nil {
			t.Fatal(err)
		}
		got := new(workerInterceptor).CallOf(&commonpb.Header{Fields: map[string]*commonpb.Payload{headerKey: payload}})
		if got.Known != test.want.Known || got.Attempts != test.want.Attempts || got.StartToClose != test.want.StartToClose {
			t.Errorf("%s: got %+v; want %+v", name, got, test.want)
		}
	}
}
