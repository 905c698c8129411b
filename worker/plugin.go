package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/opentelemetry"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/payloads"
	"github.com/compozy/temporal-redis/redisstate"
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

	options  *Options // a pointer, so that fmt does not print its passwords
	client   interceptor.ClientInterceptor
	tracing  interceptor.Interceptor // nil: the program traces Temporal itself
	replay   interceptor.WorkerInterceptor
	onClient atomic.Bool // a client has the plugin
	payloads *payloads.Driver

	warnedOfPlainText sync.Once

	mu        sync.Mutex
	namespace string                                // Temporal's; "" until a client or the options set it
	temporal  workflowservice.WorkflowServiceClient // nil before the first poll of a worker
	workers   map[string]*workerState
	running   int  // starts without a stop yet
	uses      int  // of Redis, by activities and by queries how workflows ended
	unsent    bool // the last stop could not send all events, and has logged that
	closed    bool
	rt        *runtime // nil before the first use, and after Close
}

var (
	_ client.Plugin    = (*Plugin)(nil)
	_ sdkworker.Plugin = (*Plugin)(nil)
)

// NewPlugin checks every option, those from the environment included, and
// returns a plugin that has not connected to anything yet. The error wraps
// ErrInvalidOptions and names each option that is wrong and its remedy.
func NewPlugin(options Options) (*Plugin, error) {
	options = options.withDefaults()
	redis, err := redisstate.OptionsFromEnv(options.Redis, options.Environment)
	options.Redis = redis
	options.LockURLs = urlsFromEnv(options.LockURLs, options.Environment)
	if err := options.validate(err); err != nil {
		return nil, err
	}
	p := &Plugin{options: &options, namespace: options.TemporalNamespace, workers: make(map[string]*workerState)}
	p.payloads = p.newPayloads()
	if p.client, err = interceptors.NewClient(clientHost{workerHost{p}}, options.interceptors()); err != nil {
		return nil, err
	}
	if p.replay, err = interceptors.NewWorker(workerHost{new(Plugin)}, options.interceptors()); err != nil {
		return nil, err
	}
	if options.TracerProvider != nil {
		p.tracing, err = opentelemetry.NewTracingInterceptor(opentelemetry.TracerOptions{
			Tracer: options.TracerProvider.Tracer("go.temporal.io/sdk/contrib/opentelemetry"),
		})
		if err != nil {
			return nil, fmt.Errorf("worker: tracing interceptor: %w", err)
		}
	}
	return p, nil
}

// Name returns Name.
func (p *Plugin) Name() string { return Name }

// ConfigureClient adds the client interceptor, and Temporal's tracing
// interceptor when the plugin has a TracerProvider. Requests to the server are
// not compressed unless the client's options say so. It fails when the plugin
// already serves another Temporal namespace.
func (p *Plugin) ConfigureClient(_ context.Context, o client.PluginConfigureClientOptions) error {
	if err := p.bindNamespace(cmp.Or(o.ClientOptions.Namespace, client.DefaultNamespace)); err != nil {
		return err
	}
	if err := p.storeExternally(&o.ClientOptions.ExternalStorage); err != nil {
		return err
	}
	p.interceptRequests(o.ClientOptions)
	p.warnOfPlainText(o.ClientOptions.DataConverter)
	p.onClient.Store(true)
	if connection := &o.ClientOptions.ConnectionOptions; connection.GrpcCompression == nil {
		// The SDK's gzip takes longer than sending the bytes does, from 1 Gbit/s on.
		connection.GrpcCompression = &client.GrpcCompressionNone{}
	}
	add := slices.Clone(o.ClientOptions.Interceptors)
	if p.tracing != nil && !slices.Contains(add, interceptor.ClientInterceptor(p.tracing)) {
		add = append(add, p.tracing)
	}
	switch other := firstOf(add); {
	case other == nil:
		add = append(add, pluginClient{p.client, p})
	case other != p:
		p.options.Logger.Warn("this instance of the plugin does nothing here", "error", errTwoPlugins)
	}
	o.ClientOptions.Interceptors = add
	return nil
}

// bindNamespace binds the plugin to a client's Temporal namespace. It returns an error if the
// plugin is bound to another one.
func (p *Plugin) bindNamespace(namespace string) error {
	if p.options.Redis.Namespace != "" {
		return nil // the program has set the names of the keys
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch p.namespace {
	case "", namespace:
		p.namespace = namespace
		return nil
	}
	if !p.onClient.Load() && p.options.TemporalNamespace == "" {
		return fmt.Errorf("worker: the plugin was used before this client of Temporal namespace %q was dialed, and so has the keys of %q; "+
			"call client.Dial before methods like Plugin.Store, or set Options.TemporalNamespace", namespace, p.namespace)
	}
	return fmt.Errorf("worker: the plugin serves Temporal namespace %q and the client has %q; "+
		"make one plugin per namespace, or set Options.Redis.Namespace to share keys", p.namespace, namespace)
}

// warnOfPlainText warns once if the client has a data converter of its own, which probably encrypts,
// while configs are not encrypted.
func (p *Plugin) warnOfPlainText(c converter.DataConverter) {
	if c == nil || c == converter.GetDefaultDataConverter() || p.options.Redis.Keys != nil {
		return
	}
	p.warnedOfPlainText.Do(func() {
		p.options.Logger.Warn("the client's data converter does not cover configs, sessions and events, which Redis gets in plain text; "+
			"if it encrypts, set REDIS_ENCRYPTION_KEYS too (docs/security.md)", "op", "start")
	})
}

// NewClient connects the client.
func (p *Plugin) NewClient(
	ctx context.Context, o client.PluginNewClientOptions, next func(context.Context, client.PluginNewClientOptions) error,
) error {
	if o.FromExisting != nil { // whose connection the new client will share
		p.useTemporal(o.FromExisting.WorkflowService())
	}
	return next(ctx, o)
}

// ConfigureWorker adds the interceptors, and sets WorkerStopTimeout, the pollers and the Tuner if the
// worker's options leave them unset. The Tuner has the numbers of slots that the options name. It does so once per worker, however often the plugin is on it.
func (p *Plugin) ConfigureWorker(_ context.Context, o sdkworker.PluginConfigureWorkerOptions) error {
	state, first := p.worker(o.WorkerInstanceKey)
	if !first {
		return nil
	}
	state.other = firstOf(o.WorkerOptions.Interceptors)
	if state.other != nil {
		return nil // StartWorker reports it
	}
	settings := p.options.interceptors()
	settings.PanicsFail = o.WorkerOptions.WorkflowPanicPolicy == sdkworker.FailWorkflow
	if half := halfOfTuner(o.WorkerOptions.Tuner); half > 0 { // its attempts wait in their slots
		settings.Pause.HoldSlots = cmp.Or(settings.Pause.HoldSlots, half)
	}
	inbound, err := interceptors.NewWorker(workerHost{p}, settings)
	if err != nil {
		return err
	}
	o.WorkerOptions.Interceptors = append(slices.Clone(o.WorkerOptions.Interceptors), pluginWorker{inbound, p})
	o.WorkerOptions.WorkerStopTimeout = cmp.Or(o.WorkerOptions.WorkerStopTimeout, p.options.DrainTimeout)
	if !p.options.KeepPollers {
		setPollers(o.WorkerOptions)
	}
	mostWaiting := 0 // attempts keep their slots
	if p.onClient.Load() && p.asksForTime() {
		mostWaiting = max(p.options.Pause.HoldSlots, interceptors.DefaultHoldSlots)
	}
	tasks, err := activitytask.Configure(o.WorkerOptions, o.TaskQueue, mostWaiting)
	p.mu.Lock()
	defer p.mu.Unlock()
	state.tasks = tasks
	return err
}

// halfOfTuner returns half of the activity slots of a host's tuner, rounded up; 0: unknown.
func halfOfTuner(tuner sdkworker.WorkerTuner) int {
	if tuner == nil || tuner.GetActivityTaskSlotSupplier() == nil {
		return 0
	}
	return (tuner.GetActivityTaskSlotSupplier().MaxSlots() + 1) / 2
}

// setPollers switches on Temporal's automatic scaling for the pollers that the worker's options
// leave unset, with a higher minimum than the SDK's.
func setPollers(o *sdkworker.Options) {
	atLeast := func(n int) sdkworker.PollerBehavior {
		return sdkworker.NewPollerBehaviorAutoscaling(sdkworker.PollerBehaviorAutoscalingOptions{InitialNumberOfPollers: n, MinimumNumberOfPollers: n})
	}
	if o.MaxConcurrentActivityTaskPollers == 0 && o.ActivityTaskPollerBehavior == nil {
		o.ActivityTaskPollerBehavior = atLeast(DefaultActivityPollers)
	}
	if o.MaxConcurrentWorkflowTaskPollers == 0 && o.WorkflowTaskPollerBehavior == nil {
		o.WorkflowTaskPollerBehavior = atLeast(DefaultWorkflowPollers / 2) // of each kind: the worker's sticky queue gets as many
	}
	if o.MaxEagerActivityReservationsPerWorkflowTask == nil {
		eager := DefaultActivityPollers // with the SDK's 3, most activities of a fan-out wait for a poll
		o.MaxEagerActivityReservationsPerWorkflowTask = &eager
	}
}

// StartWorker connects to Redis and checks it before the worker polls, and
// registers the plugin's activities.
func (p *Plugin) StartWorker(
	ctx context.Context, o sdkworker.PluginStartWorkerOptions,
	next func(context.Context, sdkworker.PluginStartWorkerOptions) error,
) error {
	if state, _ := p.worker(o.WorkerInstanceKey); state.other != nil {
		if !p.options.equivalent(*state.other.options) {
			return fmt.Errorf("worker: %w", errTwoPlugins)
		}
		p.options.Logger.Warn("this instance of the plugin does nothing here", "error", errTwoPlugins)
		return next(ctx, o)
	}
	first, err := p.start(ctx, o.WorkerInstanceKey)
	if err != nil {
		return err
	}
	if first {
		activities.Register(o.WorkerRegistry)
	}
	if err := next(ctx, o); err != nil {
		p.stop(ctx, o.WorkerInstanceKey) // the SDK calls no StopWorker after a failed start
		return err
	}
	return nil
}

// StopWorker stops the worker, which waits for its running activities and their results. After the
// last worker it sends the events that are left. Redis stays open until Close.
func (p *Plugin) StopWorker(
	ctx context.Context, o sdkworker.PluginStopWorkerOptions,
	next func(context.Context, sdkworker.PluginStopWorkerOptions),
) {
	defer p.payloads.WorkerStops()()
	next(ctx, o)
	p.stop(ctx, o.WorkerInstanceKey)
}

// ConfigureWorkflowReplayer adds the workflow interceptor without Redis: a
// replay publishes nothing.
func (p *Plugin) ConfigureWorkflowReplayer(_ context.Context, o sdkworker.PluginConfigureWorkflowReplayerOptions) error {
	if !slices.Contains(o.WorkflowReplayerOptions.Interceptors, p.replay) {
		o.WorkflowReplayerOptions.Interceptors = append(slices.Clone(o.WorkflowReplayerOptions.Interceptors), p.replay)
	}
	return p.storeExternally(&o.WorkflowReplayerOptions.ExternalStorage)
}
