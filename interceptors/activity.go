package interceptors

import (
	"cmp"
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

	// These do not change once the attempt waits or its code runs, so other goroutines may read them.
	info       activity.Info // the SDK's: it counts all attempts
	began      time.Time
	env        envelope
	policy     Policy
	clock      *activitytask.Clock
	heartbeats *heartbeater
	watcher    *activitytask.Watcher    // nil: there is no server to ask
	res        Resources                // empty if the plugin is closed
	leave      func()                   // says that res is not needed any more
	progress   *notifier.PacedPublisher // for events of the author's code; nil: no publisher

	slot      activitytask.Slot
	endPause  func()             // ends the pause of the clock before the code; nil: there is none
	config    *redisstate.Config // nil: none
	leases    []*locking.Lease   // that are held
	pacedAt   time.Duration      // how long the attempt had waited when it was last paced
	codeBegan bool
	retryIn   time.Duration // the delay before the next attempt if this one is given back, else 0

	publishing sync.Mutex     // guards published: calls of stores in the author's code publish, too
	published  notifier.Event // the last status
}

// ExecuteActivity runs the attempt, from the header to the outcome.
func (a *attempt) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (result any, err error) {
	ctx, refusal := a.begin(ctx)
	err = errPanic // each return replaces it, and a panic does not
	defer func() { err = a.finish(ctx, err) }()
	if refusal != nil {
		return nil, refusal
	}

	ctx = a.withResources(ctx)
	if err := a.waitUntilPrepared(ctx); err != nil {
		return nil, err
	}

	a.publish(ctx, notifier.StatusRunning, "")
	result, codeErr := a.runCode(ctx, func(ctx context.Context) (any, error) { return a.Next.ExecuteActivity(ctx, in) })

	a.slot.Leave() // before the locks, whose next holder may need it
	if err := a.unlock(ctx, codeErr); err != nil {
		return nil, err
	}
	return result, nil
}

// begin reads the call's header and starts the attempt's clock. It does not use Redis. The context that
// it returns ends with the attempt's time. An error means that the attempt may not run.
func (a *attempt) begin(ctx context.Context) (context.Context, error) {
	a.info = a.outbound.GetInfo(ctx)
	a.began = time.Now()
	errClosed := a.enterHost()

	env, errHeader := readHeader(ctx)
	a.env = env
	a.policy = a.worker.options.policy(a.info.ActivityType.Name, env.Policy)

	a.clock, ctx = activitytask.Begin(ctx, a.info, a.callForClock(ctx))
	a.heartbeats = newHeartbeater(a.outbound, a.clock, a.info)
	if a.isFromServer() {
		a.watcher = activitytask.NewWatcher(a.outbound.GetClient(ctx).WorkflowService(), a.info)
		a.slot = activitytask.WorkerOf(ctx).Slot(a.info.TaskQueue)
	}

	if err := cmp.Or(errHeader, a.checkNamespace(), a.checkAttemptsLeft()); err != nil {
		return ctx, err
	}
	if errClosed != nil && a.needsRedis() { // other activities run without events
		return ctx, fmt.Errorf("%w: %w", errNotRunning, errClosed)
	}
	return ctx, nil
}

// enterHost gets the resources. It fails if the plugin is closed.
func (a *attempt) enterHost() error {
	res, leave, err := a.worker.host.Enter()
	if err != nil {
		a.leave = func() {}
		return err
	}
	a.res, a.leave = res, leave
	return nil
}

// checkNamespace refuses an activity of another Temporal namespace than the one in the plugin's keys. The two
// would share configs, locks and events.
func (a *attempt) checkNamespace() error {
	ofKeys, ofActivity := a.res.TemporalNamespace, a.info.Namespace
	if ofKeys == "" || ofActivity == "" || ofKeys == ofActivity {
		return nil
	}
	return fmt.Errorf("%w: the plugin's keys are those of Temporal namespace %q and the activity is of %q; "+
		"put the plugin on the worker's client, or set worker.Options.TemporalNamespace", errPolicy, ofKeys, ofActivity)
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
		session, err := a.res.Sessions.Open(redisstate.ExecutionID(run.ID, run.RunID))
		if err == nil { // otherwise activities.Session tells the code that there is none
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

// prepare gets what the user's code needs. The config comes first: it may have to be regenerated, which must not
// happen inside a lease. The slot comes before the locks, so that no lock is idle while its holder waits.
func (a *attempt) prepare(ctx context.Context) error {
	if err := a.loadConfig(ctx); err != nil {
		return err
	}
	for {
		if err := a.pace(ctx, activitytask.ForRedis); err != nil {
			return err
		}
		if err := a.takeSlot(ctx); err != nil {
			return err
		}
		if err := a.lock(ctx); err != nil {
			return err
		}
		isWanted, err := a.isStillWanted(ctx)
		if isWanted && holdsAll(a.leases) {
			return nil
		}

		a.release(ctx)
		if !isWanted && err == nil {
			a.awaitCancellation(ctx)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

var errNoRef = errors.New("the policy asks for a config but the call carries no ref; " +
	"schedule it with interceptors.WithConfig, or set Policy.Config to Default")

// loadConfig reads the config of the call's ref, unless it has done so before an outage.
func (a *attempt) loadConfig(ctx context.Context) error {
	if !a.needsConfig() || a.config != nil {
		return nil
	}
	if a.env.Ref == nil {
		return a.policyError(errNoRef)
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
	a.codeBegan = true
	if a.config != nil {
		ctx = redisstate.WithConfig(ctx, *a.config)
	}
	if len(a.leases) > 0 {
		var end func()
		ctx, end = withLeases(ctx, a.leases, a.watcher)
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
		a.release(ctx)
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
