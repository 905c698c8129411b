package interceptors

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/internal/hold"
)

// This file is the workflow's side of a hold, and holdkeeper.go that of the activities. Histories depend on the order
// of the commands here, and on which calls are rejected.

// RunLocked runs fn while the workflow holds the lock with this name, for seconds or for weeks:
//
//	err := interceptors.RunLocked(ctx, "customer/"+id, func(ctx workflow.Context) error {
//		... // activities, timers, child workflows
//	})
//
// It is the lock of WithLock, and the workflow waits for it in the same line. The lock survives deploys, dead workers
// and outages of Redis. It is released when fn has returned, and the activities that were scheduled with its context
// have closed. These get WaitForCancellation. If the workflow closes without a release, a waiter frees the lock
// within 90 s.
//
// RunLocked returns the error of fn, or a CanceledError if ctx is canceled during the wait. If the lock was lost,
// the next activity inside fails with the error type LeaseLost and is not retried, and RunLocked returns that type.
// Child workflows and local activities are not checked. An invalid name is an error of the type PolicyInvalid, and so
// is one that ctx holds already.
//
// Each call adds two activities to history, on the workflow's task queue, which needs an activity worker and must
// have no queue limit. So use workflow.GetVersion to add a call to running workflows. On a worker without the
// plugin it panics, which fails the workflow task until the plugin is deployed.
func RunLocked(ctx workflow.Context, name string, fn func(workflow.Context) error) error {
	if err := validateName("RunLocked", name); err != nil {
		return invalidCall(err)
	}
	return runHolding(ctx, holdRef{Name: name}, fn)
}

// RunLimited runs fn while the workflow holds one of the n permits of a limit, which it shares with WithLimit. It
// works like RunLocked, except that a lost permit fails nothing, and is not taken again.
func RunLimited(ctx workflow.Context, name string, n int, fn func(workflow.Context) error) error {
	if err := validateLimit("RunLimited", limit{Name: name, Permits: n}); err != nil {
		return invalidCall(err)
	}
	return runHolding(ctx, holdRef{Name: name, Permits: n}, fn)
}

func runHolding(ctx workflow.Context, ref holdRef, fn func(workflow.Context) error) error {
	outer := scopeOf(ctx)
	if err := outer.admit(ref.named()); err != nil {
		return invalidCall(err)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ref.Number = nextHoldNumber(ctx)
	s := &scope{ref: ref, outer: outer}

	// The release is not deferred: the SDK also runs deferred calls when it evicts a workflow from its cache.
	err := s.acquire(ctx)
	if err == nil {
		err = s.run(ctx, fn)
	}
	return errorAfterRelease(err, s.release(ctx))
}

// nextHoldNumber counts a hold of the run.
//
//workflowcheck:ignore
func nextHoldNumber(ctx workflow.Context) string {
	in, hasPlugin := ctx.Value(pluginKey).(*workflowInbound)
	if !hasPlugin { // see requirePlugin
		return ""
	}
	in.worker.logIfNoActivities(workflow.GetInfo(ctx).TaskQueueName)
	if isOfTestEnvironment(workflow.GetInfo(ctx).WorkflowExecution.RunID) { // all its runs have the same id, and none is replayed
		return rand.Text()
	}
	in.holds++
	return strconv.Itoa(in.holds)
}

// requirePlugin fails the workflow task on a worker without the plugin, unless it only replays. After an error the
// workflow would continue, with a history that a worker with the plugin cannot replay.
func requirePlugin(ctx workflow.Context) {
	if ctx.Value(pluginKey) == nil && !workflow.IsReplaying(ctx) {
		panic("RunLocked and RunLimited need the temporal-redis plugin; give it to the worker's client, or use package testsuite in a test")
	}
}

// errorAfterRelease returns the result of RunLocked. The loss of the lock matters more than the function's error.
func errorAfterRelease(ofFunction, ofRelease error) error {
	loss, isLoss := errors.AsType[*temporal.ApplicationError](ofRelease)
	switch {
	case ofRelease == nil:
		return ofFunction
	case ofFunction == nil, workflow.IsContinueAsNewError(ofFunction): // as a cause it would still take effect
		return ofRelease
	case !isLoss, hasType(ofFunction, loss.Type()):
		return ofFunction
	}
	return temporal.NewNonRetryableApplicationError(loss.Message(), loss.Type(), ofFunction)
}

func hasType(err error, errType string) bool {
	app, isApp := errors.AsType[*temporal.ApplicationError](err)
	return isApp && app.Type() == errType
}

// scope is one call of RunLocked or RunLimited. The methods that the outbound interceptor calls accept nil, which
// is the scope of a context outside all such calls.
type scope struct {
	ref      holdRef
	outer    *scope
	pending  []workflow.Future // of the activities inside, oldest first; some may be ready
	hasEnded bool              // the release has been scheduled
}

func scopeOf(ctx workflow.Context) *scope {
	s, _ := ctx.Value(scopeKey).(*scope)
	return s
}

// scopeAround returns the scope that an activity is inside. The SDK's own last as long as their session, which may be
// longer.
func scopeAround(ctx workflow.Context, activityType string) *scope {
	if isOfSession(activityType) {
		return nil
	}
	return scopeOf(ctx)
}

// acquire waits for the hold. After a cancellation it returns immediately, since the release ends the claim whether
// or not the activity has got something.
func (s *scope) acquire(ctx workflow.Context) error {
	own, cancel := s.ownContext(ctx, temporal.Priority{}) // that of the workflow
	own = workflow.WithValue(own, namedKey, *s.ref.named())
	waiting, stopWaiting := workflow.WithCancel(ctx)
	workflow.GoNamed(waiting, "temporal-redis-acquire", func(waiting workflow.Context) {
		waiting.Done().Receive(waiting, nil)
		cancel()
	})

	var granted holdRef
	err := workflow.ExecuteActivity(own, hold.AcquireActivity).Get(own, &granted)
	stopWaiting()
	if err == nil {
		s.ref = granted // with the name in history, which a deploy may have changed in the code
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// run runs the function. If it panics and the workflow recovers, another coroutine releases the hold. Otherwise
// the workflow task fails before that one starts.
func (s *scope) run(ctx workflow.Context, fn func(workflow.Context) error) error {
	requirePlugin(ctx)
	defer func() {
		if cause := recover(); cause != nil { // nil at an eviction
			workflow.GoNamed(ctx, "temporal-redis-release", func(ctx workflow.Context) { _ = s.release(ctx) })
			panic(cause)
		}
	}()
	return fn(workflow.WithValue(ctx, scopeKey, s))
}

// release waits until the activities inside have closed, and then releases the hold.
func (s *scope) release(ctx workflow.Context) error {
	for s.forgetClosed(); len(s.pending) > 0; s.forgetClosed() { // other coroutines may add more
		_ = s.pending[0].Get(ctx, nil) // also waits after a cancellation
	}
	s.hasEnded = true
	own, _ := s.ownContext(ctx, temporal.Priority{PriorityKey: 1}) // before the waiters on the same task queue
	return workflow.ExecuteActivity(own, hold.ReleaseActivity).Get(own, nil)
}

func (s *scope) forgetClosed() {
	for len(s.pending) > 0 && s.pending[0].IsReady() {
		s.pending = s.pending[1:]
	}
}

// ownTimeout is the start-to-close timeout of the two activities, and so how long a worker that dies with one delays
// the next holder. Their waits do not count.
const ownTimeout = 30 * time.Second

// ownContext returns the context of one of the two activities. Canceling ctx does not cancel it.
func (s *scope) ownContext(ctx workflow.Context, priority temporal.Priority) (workflow.Context, workflow.CancelFunc) {
	requirePlugin(ctx)
	own, cancel := workflow.NewDisconnectedContext(withoutSettings{ctx})
	own = workflow.WithValue(own, ownHoldKey, s.ref)
	return workflow.WithActivityOptions(own, workflow.ActivityOptions{
		TaskQueue:           workflow.GetInfo(ctx).TaskQueueName,
		StartToCloseTimeout: ownTimeout,
		RetryPolicy:         &temporal.RetryPolicy{InitialInterval: time.Second, BackoffCoefficient: 1},
		Priority:            priority,
		Summary:             s.ref.Name,
	}), cancel
}

// withoutSettings hides what a workflow has set for its own activities, with this package or by creating a session.
type withoutSettings struct{ workflow.Context }

func (c withoutSettings) Value(key any) any {
	value := c.Context.Value(key)
	_, isSetting := key.(workflowKey)
	_, isSession := value.(*workflow.SessionInfo)
	if isSession || (isSetting && key != pluginKey) {
		return nil
	}
	return value
}

// admit returns an error if a call inside the scope must not be made. wanted may be nil.
func (s *scope) admit(wanted *named) error {
	for ; s != nil; s = s.outer {
		switch {
		case s.hasEnded:
			return fmt.Errorf("interceptors: the context belongs to %s, which has returned; use it only inside the function", s.ref.call())
		case wanted != nil && s.ref.isAmong(wanted.Locks, wanted.Limits):
			return s.ref.heldAlready()
		}
	}
	return nil
}

// holds returns what an activity inside the scope has to check, or nil.
func (s *scope) holds() *holds {
	if s == nil {
		return nil
	}
	var all holds
	for ; s != nil; s = s.outer {
		all.Inside = slices.Insert(all.Inside, 0, s.ref)
	}
	return &all
}

// track makes the releases of the scope and of those around it wait for an activity.
func (s *scope) track(future workflow.Future) {
	for ; s != nil; s = s.outer {
		s.forgetClosed()
		s.pending = append(s.pending, future)
	}
}

// holds is the part of the header for an activity inside RunLocked or RunLimited.
type holds struct {
	Inside []holdRef `json:"inside"` // the outermost first
	// Lock and LockKey are saved from the call's policy, where the header overwrites them (see reservedHoldKey).
	Lock    Mode   `json:"lock,omitempty"`
	LockKey string `json:"lock_key,omitempty"`
}

// holdRef names a hold of the activity's run. Headers and the result of the activity that acquires have its JSON, so
// that never changes.
type holdRef struct {
	Name    string     `json:"name"`
	Permits int        `json:"places,omitempty"` // 0 for a lock
	Number  string     `json:"number"`           // unique in the run
	Grant   hold.Grant `json:"grant,omitzero"`   // zero until the workflow has seen it
}

func (r holdRef) isLock() bool { return r.Permits == 0 }

// named returns the lock or limit as WithLock or WithLimit would name it.
func (r holdRef) named() *named {
	if r.isLock() {
		return &named{Locks: []string{r.Name}}
	}
	return &named{Limits: []limit{{Name: r.Name, Permits: r.Permits}}}
}

func (r holdRef) isAmong(locks []string, limits []limit) bool {
	if r.isLock() {
		return slices.Contains(locks, r.Name)
	}
	return slices.ContainsFunc(limits, func(l limit) bool { return l.Name == r.Name })
}

// call describes the call for errors.
func (r holdRef) call() string {
	if r.isLock() {
		return fmt.Sprintf("RunLocked(%q)", excerpt.Of(r.Name, MaxNameBytes))
	}
	return fmt.Sprintf("RunLimited(%q)", excerpt.Of(r.Name, MaxNameBytes))
}

func (r holdRef) heldAlready() error {
	return fmt.Errorf("interceptors: the workflow holds this name already, inside %s, and could wait for itself; do not ask for it again", r.call())
}
