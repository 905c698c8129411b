package worker

import (
	"cmp"
	"context"
	"slices"

	"go.temporal.io/api/workflowservice/v1"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
)

// ConfigureWorker adds the interceptors, and sets WorkerStopTimeout and the pollers if the worker's options
// leave them unset. It wraps the Tuner, or sets one with the numbers of slots that the options name.
// ConfigureWorker acts once per worker, however often the plugin is on it.
func (p *Plugin) ConfigureWorker(_ context.Context, o sdkworker.PluginConfigureWorkerOptions) error {
	options := o.WorkerOptions
	state, isNew := p.stateOf(o.WorkerInstanceKey)
	if !isNew {
		return nil
	}
	state.servedBy = pluginAmong(options.Interceptors)
	if state.servedBy != nil {
		return nil // StartWorker reports it: an error from here would be a panic in the SDK
	}

	if err := p.addWorkerInterceptor(options, state); err != nil {
		return err
	}
	options.WorkerStopTimeout = cmp.Or(options.WorkerStopTimeout, p.options.DrainTimeout)
	if !p.options.KeepPollers {
		setPollers(options)
	}

	tasks, err := activitytask.Configure(options, o.TaskQueue, p.mostWaitingWithoutSlot())
	if err != nil {
		return err
	}
	state.queue = o.TaskQueue
	state.pool, err = p.options.limitQueue(options, o.TaskQueue)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	state.tasks = tasks
	return nil
}

// ConfigureWorkflowReplayer adds the workflow interceptor without Redis: a
// replay publishes nothing.
func (p *Plugin) ConfigureWorkflowReplayer(_ context.Context, o sdkworker.PluginConfigureWorkflowReplayerOptions) error {
	options := o.WorkflowReplayerOptions
	if !slices.Contains(options.Interceptors, p.replayInterceptor) {
		options.Interceptors = append(slices.Clone(options.Interceptors), p.replayInterceptor)
	}
	return p.storeExternally(&options.ExternalStorage)
}

func (p *Plugin) addWorkerInterceptor(o *sdkworker.Options, state *workerState) error {
	settings := p.options.forInterceptors()
	settings.PanicsFail = o.WorkflowPanicPolicy == sdkworker.FailWorkflow
	if slots := activitySlotsOf(o.Tuner); slots > 0 && p.mostWaitingWithoutSlot() == 0 {
		// Attempts keep their slots while they wait. Leave half to the others.
		half := (slots + 1) / 2
		settings.Pause.HoldSlots = cmp.Or(settings.Pause.HoldSlots, half)
	}

	inbound, err := interceptors.NewWorker(workerHost{p, state}, settings)
	if err != nil {
		return err
	}
	o.Interceptors = append(slices.Clone(o.Interceptors), ownedWorkerInterceptor{inbound, p})
	return nil
}

// activitySlotsOf returns how many activities a tuner runs at once, or 0 if that is unknown.
func activitySlotsOf(tuner sdkworker.WorkerTuner) int {
	if tuner == nil || tuner.GetActivityTaskSlotSupplier() == nil {
		return 0
	}
	return tuner.GetActivityTaskSlotSupplier().MaxSlots()
}

// mostWaitingWithoutSlot returns how many attempts of a worker may give up their slots while they
// wait. None may without the gRPC interceptor that ConfigureClient adds.
func (p *Plugin) mostWaitingWithoutSlot() int {
	if !p.onClient.Load() || !p.attemptsAskForTime() {
		return 0
	}
	return max(p.options.Pause.HoldSlots, interceptors.DefaultHoldSlots)
}

// setPollers switches on Temporal's automatic scaling for the pollers that the worker's options
// leave unset, with a higher minimum than the SDK's.
func setPollers(o *sdkworker.Options) {
	if o.MaxConcurrentActivityTaskPollers == 0 && o.ActivityTaskPollerBehavior == nil {
		o.ActivityTaskPollerBehavior = pollersAtLeast(DefaultActivityPollers)
	}
	if o.MaxConcurrentWorkflowTaskPollers == 0 && o.WorkflowTaskPollerBehavior == nil {
		o.WorkflowTaskPollerBehavior = pollersAtLeast(DefaultWorkflowPollers / 2) // the worker's sticky queue gets as many again
	}
	if o.MaxEagerActivityReservationsPerWorkflowTask == nil {
		eager := DefaultActivityPollers // with the SDK's 3, most activities of a fan-out wait for a poll
		o.MaxEagerActivityReservationsPerWorkflowTask = &eager
	}
}

func pollersAtLeast(n int) sdkworker.PollerBehavior {
	return sdkworker.NewPollerBehaviorAutoscaling(sdkworker.PollerBehaviorAutoscalingOptions{
		InitialNumberOfPollers: n,
		MinimumNumberOfPollers: n,
	})
}

// workerState is what the plugin knows of one worker.
type workerState struct {
	// ConfigureWorker sets these.
	servedBy *Plugin // another instance of the plugin that came first, or nil
	queue    string
	pool     *queuelimit.Pool // nil if the task queue has no limit

	// Plugin.mu guards these.
	starts   int                                   // without a stop yet; 2 if the plugin is on both the client and the worker
	tasks    *activitytask.Worker                  // nil if another instance serves the worker
	temporal workflowservice.WorkflowServiceClient // nil before its first poll
}

// stateOf returns the state of the worker with this instance key, and creates it at the first call.
func (p *Plugin) stateOf(key string) (state *workerState, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if state, known := p.workers[key]; known {
		return state, false
	}
	state = new(workerState)
	p.workers[key] = state
	return state, true
}

// forgetIfStopped forgets a worker that no longer runs. Only a test environment starts one again, and needs
// nothing of its state.
func (p *Plugin) forgetIfStopped(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if state := p.workers[key]; state != nil && state.starts == 0 {
		delete(p.workers, key)
	}
}

// tasksOf returns the worker with this instance key if it has the interceptors of this plugin, else nil.
func (p *Plugin) tasksOf(key string) *activitytask.Worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	if state := p.workers[key]; state != nil {
		return state.tasks
	}
	return nil
}
