package worker_test

import (
	"testing"

	"go.opentelemetry.io/otel/trace/noop"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/opentelemetry"
	"go.temporal.io/sdk/interceptor"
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
