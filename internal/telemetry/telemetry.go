package telemetry

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// Scope is the instrumentation scope of this module's spans.
const Scope = "github.com/compozy/temporal-redis"

// Config has the destinations of telemetry. Each nil field has a default.
type Config struct {
	Logger         *slog.Logger          // Defaults to slog.Default()
	Registerer     prometheus.Registerer // Defaults to prometheus.DefaultRegisterer
	TracerProvider trace.TracerProvider  // Defaults to otel.GetTracerProvider()
}

// Telemetry has the logger, tracer and metrics that the packages use. It is safe for concurrent
// use.
type Telemetry struct {
	Log     *slog.Logger
	Tracer  trace.Tracer // starts a new trace only for a context that OfCall has marked
	Metrics *Metrics
}

// New sets the defaults and registers the metrics. It fails only if the registry has other
// collectors with the same names.
func New(c Config) (*Telemetry, error) {
	metrics, err := newMetrics(FirstRegistry(c.Registerer, prometheus.DefaultRegisterer))
	if err != nil {
		return nil, fmt.Errorf("telemetry: register metrics: %w; use a registry of its own for the plugin", err)
	}
	return &Telemetry{
		Log:     cmp.Or(c.Logger, slog.Default()),
		Tracer:  tracer{cmp.Or(c.TracerProvider, otel.GetTracerProvider()).Tracer(Scope)},
		Metrics: metrics,
	}, nil
}

// FirstRegistry returns the first Registerer or Gatherer that is set. Unlike cmp.Or, it also skips a nil
// *prometheus.Registry, which a program may pass while its monitoring is off.
func FirstRegistry[T any](registries ...T) (first T) {
	for _, registry := range registries {
		if given := any(registry); given != nil && given != (*prometheus.Registry)(nil) {
			return registry
		}
	}
	return first
}

// Discard returns a Telemetry whose logs, spans and metrics go nowhere.
var Discard = sync.OnceValue(func() *Telemetry {
	metrics, _ := newMetrics(prometheus.NewRegistry()) // nothing in a new registry can collide
	return &Telemetry{Log: slog.New(slog.DiscardHandler), Tracer: noop.NewTracerProvider().Tracer(Scope), Metrics: metrics}
})
