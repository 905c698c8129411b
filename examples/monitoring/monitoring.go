// Package monitoring has the setup of metrics and traces that docs/monitoring.md shows. It is a module of its own,
// so that the plugin's users do not download the exporters.
package monitoring

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/opentelemetry"

	temporalredis "github.com/compozy/temporal-redis"
)

// Run connects to Temporal with metrics and traces. work runs the program's workers, and serves plugin.Handler().
func Run(ctx context.Context, address string, work func(client.Client, *temporalredis.Plugin) error) (err error) {
	// Traces go to OTEL_EXPORTER_OTLP_ENDPOINT, under the name OTEL_SERVICE_NAME.
	exporter, err := otlptracehttp.New(ctx)
	if err != nil {
		return err
	}
	traces := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter))
	defer func() { err = errors.Join(err, traces.Shutdown(context.WithoutCancel(ctx))) }()

	// One registry gets the metrics of both the plugin and Temporal's SDK.
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	reader, err := otelprometheus.New(otelprometheus.WithRegisterer(registry))
	if err != nil {
		return err
	}
	seconds := sdkmetric.NewView( // OpenTelemetry's default buckets are for milliseconds
		sdkmetric.Instrument{Kind: sdkmetric.InstrumentKindHistogram},
		sdkmetric.Stream{Aggregation: sdkmetric.AggregationExplicitBucketHistogram{Boundaries: prometheus.ExponentialBuckets(0.005, 3, 12)}},
	)
	meter := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader), sdkmetric.WithView(seconds)).Meter("temporal-sdk-go")

	plugin, err := temporalredis.NewPlugin(temporalredis.Options{
		Registerer:     registry,
		TracerProvider: traces,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, plugin.Close(context.WithoutCancel(ctx))) }()

	c, err := client.DialContext(ctx, client.Options{
		HostPort:       address,
		Plugins:        []client.Plugin{plugin},
		MetricsHandler: opentelemetry.NewMetricsHandler(opentelemetry.MetricsHandlerOptions{Meter: meter, UseMonotonicCounters: true}),
	})
	if err != nil {
		return err
	}
	defer c.Close()
	return work(c, plugin)
}
