package interceptors

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// attempt intercepts one activity attempt. The SDK creates one for each. Its fields belong to the
// goroutine of ExecuteActivity, unless they say otherwise.
type attempt struct {
	interceptor.ActivityInboundInterceptorBase
	worker   *workerInterceptor
	outbound interceptor.ActivityOutboundInterceptor // the SDK's own

	// begin sets these, and they do not change afterwards.
	info     activity.Info // the SDK's: it counts all attempts
	began    time.Time
	env      envelope
	policy   Policy
	clock    *activitytask.Clock
	res      Resources
	leave    func()                   // says that res is not needed any more
	progress *notifier.PacedPublisher // for events of the author's code; nil: no publisher

	slot        activitytask.Slot
	resume      func()             // ends the pause of the clock before the code; nil: there is none
	config      *redisstate.Config // nil: none
	leases      []*locking.Lease   // that are held
	codeStarted bool
	retryIn     time.Duration // not 0: the attempt does not count, and the next one follows after this delay

	heartbeats heartbeats
	publishing sync.Mutex     // guards published: calls of stores in the author's code publish, too
	published  notifier.Event // the last status
}

// ExecuteActivity runs the attempt, from the header to the outcome.
func (a *attempt) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (result any, err error) {
	ctx, refused := a.begin(ctx)
	err = errPanic // remains if the following code panics
	defer func() { err = a.finish(ctx, err) }()
	if refused != nil {
		return nil, refused
	}

	ctx = a.withResources(ctx)
	if unready := a.waitUntil(ctx, a.prepare); unready != nil {
		return nil, unready
	}

	a.publish(ctx, notifier.StatusRunning, "")
	result, failed := a.runCode(ctx, func(ctx context.Context) (any, error) { return a.Next.ExecuteActivity(ctx, in) })
	a.slot.Leave() // before the locks, whose next holder may need it
	failed = a.unlock(ctx, failed)
	if failed != nil {
		return nil, failed
	}
	return result, nil
}

// begin reads the call's header and starts the attempt's clock. It does not use Redis. The context that
// it returns ends with the attempt's time. An error means that the attempt may not run.
func (a *attempt) begin(ctx context.Context) (context.Context, error) {
	a.info, a.began, a.leave = a.outbound.GetInfo(ctx), time.Now(), func() {}
	res, leave, closed := a.worker.host.Enter()
	if closed == nil {
		a.res, a.leave = res, leave
	}
	env, invalid := readHeader(ctx)
	a.env, a.policy = env, a.worker.options.policy(a.info.ActivityType.Name, env.Policy)
	a.clock, ctx = activitytask.Begin(ctx, a.info, a.call(ctx))
	if a.clock.Shifted() {
		a.slot = activitytask.WorkerOf(ctx).Slot(a.info.TaskQueue)
	}

	ours := a.res.TemporalNamespace
	switch {
	case invalid != nil:
		return ctx, invalid
	case ours != "" && a.info.Namespace != "" && ours != a.info.Namespace: // the two would share configs, locks and events
		return ctx, fmt.Errorf("%w: the plugin's keys are those of Temporal namespace %q and the activity is of %q; "+
			"put the plugin on the worker's client, or set worker.Options.TemporalNamespace", errPolicy, ours, a.info.Namespace)
	case a.hasNoAttemptLeft():
		return ctx, errNoAttemptLeft()
	case closed != nil && a.needsRedis(): // other activities run without events
		return ctx, fmt.Errorf("%w: %w", errNotRunning, closed)
	}
	return ctx, nil
}

func (a *attempt) needsRedis() bool { return a.wantsConfig() || a.wantsLocks() || a.pauses() }

func (a *attempt) wantsConfig() bool {
	return a.policy.Config == On || (a.policy.Config == Default && a.env.Ref != nil)
}

// progressEvery is the shortest interval between two progress events of an attempt.
const progressEvery = 100 * time.Millisecond

// withResources adds to the context what package activities reads from it.
func (a *attempt) withResources(ctx context.Context) context.Context {
	if a.res.Store != nil {
		ctx = redisstate.NewContext(ctx, a.res.Store)
	}
	run := a.info.WorkflowExecution
	if a.res.Sessions != nil && run.ID != "" { // standalone activities have no workflow
		if session, err := a.res.Sessions.Open(redisstate.ExecutionID(run.ID, run.RunID)); err == nil {
			ctx = redisstate.NewSessionContext(ctx, session)
		}
	}
	if a.res.Publisher != nil {
		a.progress = notifier.Pace(a.res.Publisher, progressEvery)
		ctx = notifier.NewContext(ctx, a.progress)
	}
	return notifier.WithCall(ctx, notifier.Call{
		WorkflowID: a.worker.options.WorkflowID(run.ID), TaskID: a.task(), Call: a.env.Call, Attempt: a.info.Attempt,
	})
}

// prepare gets what the author's code needs. The config comes first: it may have to be regenerated,
// which must not happen inside a lease. The slot comes before the locks, so that no lock idles while its
// holder queues.
func (a *attempt) prepare(ctx context.Context) error {
	if err := a.loadConfig(ctx); err != nil {
		return err
	}
	if err := a.takeSlot(ctx); err != nil {
		return err
	}
	return a.lock(ctx)
}

var errNoRef = errors.New("the policy asks for a config but the call carries no ref; " +
	"schedule it with interceptors.WithConfig, or set Policy.Config to Default")

// loadConfig reads the config of the call's ref.
func (a *attempt) loadConfig(ctx context.Context) error {
	if !a.wantsConfig() || a.config != nil {
		return nil
	}
	if a.env.Ref == nil {
		return fmt.Errorf("%w: activity type %q: %w", errPolicy, a.info.ActivityType.Name, errNoRef)
	}
	config, err := a.res.Store.Get(ctx, a.env.Ref.Key())
	if err != nil {
		return fmt.Errorf("%w: %w", errConfig, err)
	}
	a.config = &config
	return nil
}

// runCode runs the author's code in a context that has the config, ends with the leases, and makes calls
// of stores wait for Redis.
func (a *attempt) runCode(ctx context.Context, code func(context.Context) (any, error)) (any, error) {
	a.codeStarted = true
	if a.config != nil {
		ctx = redisstate.WithConfig(ctx, *a.config)
	}
	if len(a.leases) > 0 {
		var end func()
		ctx, end = withLeases(ctx, a.leases)
		defer end()
	}
	return code(a.withWaitingCalls(ctx))
}

// finish ends every attempt and returns the error for Temporal.
func (a *attempt) finish(ctx context.Context, err error) error {
	defer a.leave() // last, since the rest still uses Redis
	a.slot.Leave()
	if a.progress != nil {
		a.progress.Flush() // progress must not follow the final status
	}
	if len(a.leases) > 0 { // left by a panic
		_ = a.release(ctx, false)
	}
	status, reason, f := a.outcome(ctx, err)
	if f != nil {
		a.giveBack(ctx, f)
		a.logRefusalByRedis(ctx, f, err)
		err = a.errorOf(f, err)
	}
	a.publish(ctx, status, reason)
	a.clock.End(err)
	return err
}
