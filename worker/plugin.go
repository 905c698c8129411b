package worker

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/opentelemetry"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/payloads"
)

// Name is the plugin's name as Temporal shows it.
const Name = "compozy.temporal-redis"

// The SDK's two base types share a name, so each gets a field of its own.
type (
	clientBase struct{ client.PluginBase }
	workerBase struct{ sdkworker.PluginBase }
)

// Plugin implements client.Plugin and worker.Plugin of the SDK. NewPlugin makes
// one. It is safe for concurrent use.
type Plugin struct {
	clientBase
	workerBase

	// NewPlugin sets these, and they never change.
	options            *Options // a pointer, so that fmt does not print its passwords
	clientInterceptor  interceptor.ClientInterceptor
	replayInterceptor  interceptor.WorkerInterceptor
	tracingInterceptor interceptor.Interceptor // nil without Options.TracerProvider
	payloads           *payloads.Driver

	onClient          atomic.Bool // a client has the plugin
	warnedOfPlainText sync.Once

	mu              sync.Mutex // guards the fields below
	rt              *runtime   // nil before the first use, and after Close
	closed          bool
	namespace       string                                // Temporal's; "" until a client or the options set it
	temporal        workflowservice.WorkflowServiceClient // nil before the first poll of a worker
	workers         map[string]*workerState               // by the SDK's instance key, until they stop
	starts          int                                   // the sum of workerState.starts; 0 if no worker runs
	users           int                                   // running activities, and queries how workflows ended
	lastFlushFailed bool                                  // the last stop could not send all events, and has logged that
}

var (
	_ client.Plugin    = (*Plugin)(nil)
	_ sdkworker.Plugin = (*Plugin)(nil)
)

// NewPlugin checks every option, those from the environment included, and
// returns a plugin that has not connected to anything yet. The error wraps
// ErrInvalidOptions and names each option that is wrong and its remedy.
func NewPlugin(options Options) (*Plugin, error) {
	options, environmentErr := options.withDefaults().withEnvironment()
	err := errors.Join(environmentErr, options.validate())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}

	p := &Plugin{options: &options, namespace: options.TemporalNamespace, workers: make(map[string]*workerState)}
	p.payloads = p.newPayloadDriver()
	p.clientInterceptor, err = interceptors.NewClient(clientHost{workerHost{plugin: p}}, options.forInterceptors())
	if err != nil {
		return nil, err
	}
	p.replayInterceptor, err = interceptors.NewWorker(replayHost{}, options.forInterceptors())
	if err != nil {
		return nil, err
	}
	if options.TracerProvider != nil {
		tracer := options.TracerProvider.Tracer("go.temporal.io/sdk/contrib/opentelemetry")
		p.tracingInterceptor, err = opentelemetry.NewTracingInterceptor(opentelemetry.TracerOptions{Tracer: tracer})
		if err != nil {
			return nil, fmt.Errorf("worker: tracing interceptor: %w", err)
		}
	}
	return p, nil
}

// Name returns Name.
func (p *Plugin) Name() string { return Name }
