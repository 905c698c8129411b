package worker_test

import (
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/opentelemetry"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestTracerProvider_adds_its_interceptor_beside_that_of_another_tracing_system(t *testing.T) {
	t.Parallel()
	tracer, err := opentelemetry.NewTracer(opentelemetry.TracerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	type otherSystem struct{ interceptor.Tracer }
	o := testOptions()
	o.TracerProvider = noop.NewTracerProvider()
	plugin := newPlugin(t, o)

	for own, want := range map[interceptor.Tracer]int{tracer: 3, otherSystem{tracer}: 4} {
		options := client.Options{Namespace: o.TemporalNamespace, Interceptors: []interceptor.ClientInterceptor{interceptor.NewTracingInterceptor(own)}}
		err := plugin.ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &options})
		if got := len(options.Interceptors); err != nil || got != want {
			t.Errorf("beside %T: got %d interceptors, %v; want %d", own, got, err, want)
		}
	}
}

func TestTracerProvider_ignores_a_trace_header_that_it_cannot_read(t *testing.T) {
	t.Parallel()
	o := testOptions()
	spans := tracetest.NewSpanRecorder()
	o.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	options := client.Options{Namespace: o.TemporalNamespace}
	testinfra.Must(t, newPlugin(t, o).ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &options}))
	var onWorker sdkworker.Options
	for _, one := range options.Interceptors {
		if both, ok := one.(interceptor.WorkerInterceptor); ok {
			onWorker.Interceptors = append(onWorker.Interceptors, both)
		}
	}

	env := new(testsuite.WorkflowTestSuite).NewTestWorkflowEnvironment().SetWorkerOptions(onWorker)
	env.SetHeader(&commonpb.Header{Fields: map[string]*commonpb.Payload{"_tracer-data": {Data: []byte("encoded")}}})
	env.ExecuteWorkflow(func(workflow.Context) error { return nil })
	testinfra.Must(t, env.GetWorkflowError())
	if len(spans.Started()) == 0 {
		t.Error("the workflow has no span")
	}
}
