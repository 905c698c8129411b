package interceptors

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/redisstate"
)

func TestWorkflows_warn_if_their_worker_has_no_plugin(t *testing.T) {
	t.Parallel()
	plugin, err := NewWorker(&stopped{}, Options{Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	ref := redisstate.Ref{ID: "charge"}
	for name, test := range map[string]struct {
		interceptors []interceptor.WorkerInterceptor
		code         func(workflow.Context)
		warning      string
	}{
		"with the plugin": {
			interceptors: []interceptor.WorkerInterceptor{plugin},
			code:         func(ctx workflow.Context) { WithPolicy(WithConfig(ctx, ref), Critical) },
		},
		"critical activities":     {code: func(ctx workflow.Context) { WithPolicy(ctx, Critical) }, warning: "run without a lock"},
		"configs":                 {code: func(ctx workflow.Context) { WithConfig(ctx, ref) }, warning: "get no config"},
		"a policy without a lock": {code: func(ctx workflow.Context) { WithPolicy(ctx, Policy{Status: Off}) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var written bytes.Buffer
			var suite testsuite.WorkflowTestSuite
			suite.SetLogger(log.NewStructuredLogger(slog.New(slog.NewTextHandler(&written, nil))))
			env := suite.NewTestWorkflowEnvironment()
			env.SetWorkerOptions(worker.Options{Interceptors: test.interceptors})
			env.ExecuteWorkflow(func(ctx workflow.Context) error {
				test.code(ctx)
				return nil
			})
			if err := env.GetWorkflowError(); err != nil {
				t.Fatal(err)
			}
			warned := strings.Contains(written.String(), "has no temporal-redis plugin")
			if warned != (test.warning != "") || !strings.Contains(written.String(), test.warning) {
				t.Errorf("want %q in the log; got %s", test.warning, written.String())
			}
		})
	}
}
