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
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/internal/waitlist"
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

	slot          activitytask.Slot
	endPause      func()             // ends the pause of the clock before the code; nil: there is none
	config        *redisstate.Config // nil: none
	queue         queuePermit
	locks         *locker
	pacedAt       time.Duration // how long the attempt had waited when it was last paced
	codeBegan     bool
	staysInWorker bool          // a requeue has failed
	retryIn       time.Duration // the delay before the next attempt if this one is given back, else 0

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
	a.queue.release()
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
	a.queue = a.permitOfQueue()
	a.locks = a.newLocker()

	if err := cmp.Or(errHeader, a.checkNamespace(), a.checkAttemptsLeft()); err != nil {
		return ctx, err
	}
	if errClosed != nil && a.needsRedis() { // other activities run without events
		return ctx, fmt.Errorf("%w: %w", errNotRunning, errClosed)
	}
	return ctx, nil
}

// permitOfQueue returns the attempt's part in the limit of its task queue. Activities in sessions have other task queues.
func (a *attempt) permitOfQueue() queuePermit {
	host, ok := a.worker.host.(limitHost)
	if !ok || a.info.IsLocalActivity {
		return queuePermit{}
	}
	pool, isLimited := host.QueueLimit(a.info.TaskQueue)
	switch {
	case !isLimited:
		return queuePermit{}
	case !a.isFromServer():
		return queuePermit{name: a.info.TaskQueue}
	}
	return queuePermit{name: a.info.TaskQueue, pool: pool}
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
// happen inside a lease. After an error, the attempt holds no lock and no permit.
func (a *attempt) prepare(ctx context.Context) (err error) {
	if err := a.loadConfig(ctx); err != nil {
		return err
	}
	if a.locks.locks, a.locks.limits, err = a.wantedLocks(); err != nil {
		return err
	}
	wait := &turnWait{attempt: a, giveUp: time.Now().Add(waitLimit(ctx, a.worker.options.LockWait))}
	defer func() { wait.end(err) }()
	a.locks.onWait = func(ticket *waitlist.Ticket, turn waitlist.Turn) error { return wait.inLine(ctx, ticket, turn) }

	for ctx.Err() == nil {
		mayStart, err := a.takeTurn(ctx, wait)
		if mayStart {
			return nil
		}
		a.locks.release(ctx)
		a.queue.release()
		if errors.Is(err, errNotWanted) {
			a.awaitCancellation(ctx)
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// slotGrace is how long an attempt that has waited for its locks keeps them while it has no slot.
const slotGrace = time.Second

// takeTurn takes the permit of the task queue, a slot, and then the locks, so that no lock is idle while its holder
// waits. It returns false and no error if the attempt has to release everything and start over.
func (a *attempt) takeTurn(ctx context.Context, wait *turnWait) (mayStart bool, _ error) {
	if err := a.pace(ctx, activitytask.ForRedis); err != nil {
		return false, err
	}
	if err := a.queue.claim(ctx, func(why blocker) error { return wait.forQueue(ctx, why) }); err != nil {
		return false, err
	}
	if err := a.takeSlot(ctx); err != nil {
		return false, err
	}
	if err := a.locks.acquire(ctx, wait.giveUp); err != nil {
		return false, err
	}
	if err := a.pace(ctx, activitytask.ForTurn); err != nil {
		return false, err
	}

	if !a.queue.tryClaim() || !a.slot.TryTake() { // it has given them up to wait
		soon, cancel := context.WithTimeout(ctx, slotGrace)
		defer cancel()
		if a.queue.claim(soon, func(blocker) error { return nil }) != nil || a.slot.Take(soon) != nil {
			return false, nil //nolint:nilerr // an attempt that has them may be waiting for the locks
		}
	}
	isWanted, err := a.isStillWanted(ctx)
	if err == nil && !isWanted {
		return false, errNotWanted
	}
	return isWanted && a.locks.mayStart() && a.queue.mayStart(), nil
}

var errNotWanted = errors.New("the server no longer wants the attempt")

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
	if len(a.locks.held) > 0 || a.queue.holdsPermit() {
		var end func()
		ctx, end = holder{leases: a.locks.leases(), permit: a.queue.permit, watcher: a.watcher}.watch(ctx)
		defer end()
	}
	if scope := a.queue.scope(a.locks); scope.Backoff != nil {
		ctx = limits.NewContext(ctx, scope)
	}
	return code(a.withWaitingCalls(ctx))
}

var errPendingLock = errors.New("activity.ErrResultPending under a lock: the work would go on after the lease; " +
	"finish the work before returning, or set Policy.Lock to Off")

// unlock releases the locks after the author's code, and returns that code's error. It returns another one if
// some other activity may have had one of the locks meanwhile: the result is then not used.
func (a *attempt) unlock(ctx context.Context, codeErr error) error {
	if len(a.locks.held) == 0 {
		return codeErr
	}
	resume := a.clock.Pause(activitytask.ForRedis) // the code has ended in time, however long Redis takes
	defer resume()
	endHeartbeats := a.heartbeats.startIfSlow(ctx, ignoreStop)
	defer endHeartbeats()

	mayRegain := codeErr == nil && !a.redisIsAway() // a request that Redis executes later would count as another holder
	loss := a.locks.releaseAfterCode(ctx, mayRegain)
	interruption := context.Cause(ctx)
	switch {
	case errors.Is(codeErr, activity.ErrResultPending):
		return a.policyError(errPendingLock)
	case loss == nil:
		return codeErr
	case temporal.IsCanceledError(interruption): // no retry is wanted
		return interruption
	case codeErr != nil:
		// Only its text: the loss of the lock canceled the code's context, and the error must not be
		// taken for a cancellation of the activity.
		return fmt.Errorf("%w: %w; the activity said: %s", errLeaseLost, loss, history.ReasonOf(codeErr))
	}
	return fmt.Errorf("%w: %w", errLeaseLost, loss)
}

// finish ends every attempt and returns the error for Temporal.
func (a *attempt) finish(ctx context.Context, err error) error {
	defer a.leave() // last, since the rest still uses Redis
	a.slot.Leave()
	if a.progress != nil {
		a.progress.Flush() // progress must not follow the final status
	}
	a.queue.release() // left by a panic
	a.locks.release(ctx)

	status, reason, f := a.outcome(ctx, err)
	if f != nil {
		a.giveBack(ctx, f, err)
		a.logRefusalByRedis(ctx, f, err)
		err = a.errorOf(f, err)
	}
	a.publish(ctx, status, reason)
	a.clock.End(err)
	return err
}
