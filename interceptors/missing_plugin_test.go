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

func TestWithPolicy_warns_once_if_it_drops_a_lock_by_omission(t *testing.T) {
	t.Parallel()
	for second, want := range map[Policy]int{{Pause: On}: 1, {Pause: On, Lock: On}: 0, {Lock: Off}: 0} {
		var written bytes.Buffer
		plugin, err := NewWorker(&stopped{}, Options{Logger: slog.New(slog.NewTextHandler(&written, nil)), Registerer: prometheus.NewRegistry()})
		if err != nil {
			t.Fatal(err)
		}
		env := new(testsuite.WorkflowTestSuite).NewTestWorkflowEnvironment()
		env.SetWorkerOptions(worker.Options{Interceptors: []interceptor.WorkerInterceptor{plugin}})
		env.ExecuteWorkflow(func(ctx workflow.Context) error {
			critical := WithPolicy(ctx, Critical)
			WithPolicy(critical, second)
			WithPolicy(critical, second)
			WithPolicy(ctx, second)
			return nil
		})
		if got := strings.Count(written.String(), "the lock no longer applies"); got != want || env.GetWorkflowError() != nil {
			t.Errorf("%+v: got %d warnings and %v; want %d", second, got, env.GetWorkflowError(), want)
		}
	}
}
