package attempt

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/errtype"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
)

// locksOn returns another lock manager for the server.
func locksOn(t *testing.T, server *miniredis.Miniredis) *locking.Manager {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1})
	m, err := locking.New(client, locking.Options{
		Namespace: "temporal-redis", Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(m.Close(context.Background()), client.Close()); err != nil {
			t.Error(err)
		}
	})
	return m
}

// critical returns an attempt of an activity that takes the lock of its workflow.
func critical(t *testing.T, locks locking.LockManager, o Options) *attempt {
	t.Helper()
	a := attemptOf(t, o)
	a.info.Namespace = "default"
	a.info.WorkflowExecution.ID = "order-17"
	a.policy = callheader.Policy{Config: callheader.Off, Lock: callheader.On, Status: callheader.Off, Pause: callheader.On}
	a.res = wiring.Resources{Locks: locks}
	a.waiter.locks = newLocker(&a.call)
	return a
}

// run runs an attempt from its lock to its end.
func (a *attempt) run(ctx context.Context, code func(context.Context) error) error {
	err := a.waiter.prepare(ctx)
	if err == nil {
		_, err = a.runCode(ctx, func(ctx context.Context) (any, error) { return nil, code(ctx) })
		err = a.unlock(ctx, err)
	}
	if _, _, f := a.outcome(ctx, err); f != nil {
		return a.errorOf(f, err)
	}
	return err
}

// If an activity lost its lease but no other owner held the lock since, its result counts. That
// also holds if a key function returns a resource twice.
func TestResultCountsIfNoOtherOwnerHeldTheLock(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	a := critical(t, locksOn(t, server), Options{LockKeys: map[string]func(activity.Info) ([]string, error){
		"accounts": func(activity.Info) ([]string, error) { return []string{"b", "a", "b"}, nil },
	}})
	a.policy.LockKey = "accounts"
	err := a.run(t.Context(), func(ctx context.Context) error {
		server.Del("temporal-redis:lock:{b}")
		for _, lease := range locking.AllFromContext(ctx) {
			err := lease.Renew(t.Context())
			if lease.Resource() == "b" && !errors.Is(err, locking.ErrNotHeld) {
				t.Errorf("got %v from Renew; want ErrNotHeld", err)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// rankRecorder records for each request of a lock whether the caller keeps its turn.
type rankRecorder struct {
	locking.LockManager
	keepsTurn []bool
}

func (r *rankRecorder) Acquire(ctx context.Context, resource string, options ...locking.Option) (*locking.Lease, error) {
	r.keepsTurn = append(r.keepsTurn, urgency.FromContext(ctx).KeepsTurn)
	return r.LockManager.Acquire(ctx, resource, options...)
}

func TestWaiterKeepsItsTurnOnlyIfItHoldsAnotherLockOrIsOverdue(t *testing.T) {
	t.Parallel()
	for isOverdue, want := range map[bool][]bool{false: {false, true}, true: {true, true}} {
		locks := &rankRecorder{LockManager: locksOn(t, miniredis.RunT(t))}
		a := critical(t, locks, Options{LockKeys: map[string]func(activity.Info) ([]string, error){
			"accounts": func(activity.Info) ([]string, error) { return []string{"a", "b"}, nil },
		}})
		a.policy.LockKey = "accounts"
		a.waiter.locks.isOverdue = isOverdue
		err := a.run(t.Context(), returns(nil))
		if err != nil || !slices.Equal(locks.keepsTurn, want) {
			t.Errorf("overdue: %t; got %v, and it keeps its turn for its two locks: %v; want %v", isOverdue, err, locks.keepsTurn, want)
		}
	}
}

// lossCase is an attempt whose lock is lost while its code runs.
type lossCase struct {
	endsBeforeLoss error // the cause with which the attempt's context ends before the loss; nil: it does not
	unnoticed      bool  // only the release finds the loss
	endsAfterLoss  error
	code           func(context.Context) error // what the code returns after all that
}

// run returns the attempt's error for Temporal.
func (c lossCase) run(t *testing.T) error {
	server := miniredis.RunT(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	return critical(t, locksOn(t, server), Options{}).run(ctx, func(ctx context.Context) error {
		if c.endsBeforeLoss != nil {
			cancel(c.endsBeforeLoss)
		}
		server.FlushAll()
		if !c.unnoticed {
			lease, _ := locking.FromContext(ctx)
			if err := lease.Renew(t.Context()); !errors.Is(err, locking.ErrNotHeld) {
				t.Errorf("got %v from Renew; want ErrNotHeld", err)
			}
			<-ctx.Done()
		}
		if c.endsAfterLoss != nil {
			cancel(c.endsAfterLoss)
			<-ctx.Done()
		}
		return c.code(ctx)
	})
}

func returns(err error) func(context.Context) error {
	return func(context.Context) error { return err }
}

func isLeaseLost(err error) bool {
	app, isApp := errors.AsType[*temporal.ApplicationError](err)
	return isApp && app.Type() == errtype.LeaseLost
}

// Without the cancellation, the activity would be retried.
func TestCancellationPrevailsOverALostLease(t *testing.T) {
	t.Parallel()
	canceled := temporal.NewCanceledError()
	for name, test := range map[string]lossCase{
		"the code returns ctx.Err":                {endsAfterLoss: canceled, code: context.Context.Err},
		"the code returns the cause":              {endsAfterLoss: canceled, code: context.Cause},
		"the code returns an error":               {endsAfterLoss: canceled, code: returns(errNoMoney)},
		"the code returns CanceledError":          {endsAfterLoss: canceled, code: returns(canceled)},
		"the code fails permanently":              {endsAfterLoss: canceled, code: returns(temporal.NewNonRetryableApplicationError("no", "No", nil))},
		"the release finds the loss":              {endsAfterLoss: canceled, unnoticed: true, code: context.Context.Err},
		"the same, and the code returns an error": {endsAfterLoss: canceled, unnoticed: true, code: returns(errNoMoney)},
		"canceled before the loss":                {endsBeforeLoss: canceled, code: context.Context.Err},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := test.run(t); !temporal.IsCanceledError(err) || isLeaseLost(err) {
				t.Errorf("got %v (%T); want a CanceledError", err, err)
			}
		})
	}
}

func TestLostLeasePrevailsOverWhatTheCodeReturns(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]lossCase{
		"success":          {unnoticed: true, code: returns(nil)},
		"ctx.Err":          {code: context.Context.Err},
		"an error":         {code: returns(errNoMoney)},
		"CanceledError":    {code: returns(temporal.NewCanceledError())},
		"the worker stops": {endsAfterLoss: context.Canceled, code: context.Context.Err},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := test.run(t); !isLeaseLost(err) || temporal.IsCanceledError(err) {
				t.Errorf("got %v (%T); want LeaseLost", err, err)
			}
		})
	}
}

// Code that has exceeded its timeout blocks the next attempt, but not forever.
func TestCodeThatOverrunsLosesItsLock(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		late time.Duration
		held bool
	}{
		"by a moment":    {late: time.Second, held: true},
		"by much longer": {late: overrunGrace},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			locks := locksOn(t, miniredis.RunT(t))
			var leases []*locking.Lease
			for _, name := range []string{"customer", "order"} {
				lease, err := locks.Acquire(t.Context(), name)
				testinfra.Must(t, err)
				leases = append(leases, lease)
			}
			over, cancel := context.WithDeadline(t.Context(), time.Now().Add(-test.late))
			defer cancel()
			_, end := leaseWatch{leases: leases}.watch(over)
			defer end()
			wait := 10 * time.Second
			if test.held {
				wait = 200 * time.Millisecond
			}
			for _, lease := range leases {
				_, err := locks.Acquire(t.Context(), lease.Resource(), locking.WithWait(wait))
				if held := errors.Is(err, locking.ErrNotAcquired); held != test.held {
					t.Errorf("the next attempt got %v; want %s to be held: %v", err, lease.Resource(), test.held)
				}
			}
		})
	}
}

// forEachOfTwoLocks tests an attempt with two locks twice. deleteLock deletes the lock with this index from Redis.
func forEachOfTwoLocks(t *testing.T, test func(t *testing.T, a *attempt, index int, deleteLock func())) {
	t.Parallel()
	names := []string{"a", "b"}
	for index, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := miniredis.RunT(t)
			a := critical(t, locksOn(t, server), Options{LockKeys: map[string]func(activity.Info) ([]string, error){
				"accounts": func(activity.Info) ([]string, error) { return names, nil },
			}})
			a.policy.LockKey = "accounts"
			test(t, a, index, func() { server.Del("temporal-redis:lock:{" + name + "}") })
		})
	}
}

func TestLossOfEitherLockCancelsTheCode(t *testing.T) {
	forEachOfTwoLocks(t, func(t *testing.T, a *attempt, index int, deleteLock func()) {
		var cause error
		_ = a.run(t.Context(), func(ctx context.Context) error {
			deleteLock()
			_ = locking.AllFromContext(ctx)[index].Renew(t.Context()) // finds the loss
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Second):
			}
			cause = context.Cause(ctx)
			return cause
		})
		if !errors.Is(cause, locking.ErrLost) {
			t.Errorf("the code's context has the cause %v; want ErrLost", cause)
		}
	})
}

func TestLossOfEitherLockFailsTheAttemptAtItsRelease(t *testing.T) {
	forEachOfTwoLocks(t, func(t *testing.T, a *attempt, _ int, deleteLock func()) {
		err := a.run(t.Context(), func(context.Context) error {
			deleteLock()
			return nil
		})
		if !isLeaseLost(err) {
			t.Errorf("got %v; want LeaseLost", err)
		}
	})
}

// grantHook calls a function after each grant.
type grantHook struct {
	locking.LockManager
	granted func(*locking.Lease)
}

func (h grantHook) Acquire(ctx context.Context, resource string, options ...locking.Option) (*locking.Lease, error) {
	lease, err := h.LockManager.Acquire(ctx, resource, options...)
	if err == nil {
		h.granted(lease)
	}
	return lease, err
}

func TestLockThatIsLostBeforeTheCodeStartsIsTakenAgain(t *testing.T) {
	forEachOfTwoLocks(t, func(t *testing.T, a *attempt, index int, deleteLock func()) {
		var leases []*locking.Lease
		a.waiter.locks.manager = grantHook{a.res.Locks, func(lease *locking.Lease) {
			if leases = append(leases, lease); len(leases) == 2 {
				deleteLock()
				_ = leases[index].Renew(t.Context()) // finds the loss
			}
		}}
		err := a.run(t.Context(), func(ctx context.Context) error { return locking.AllFromContext(ctx)[index].Err() })
		if err != nil {
			t.Errorf("got %v; want the code to start with both locks", err)
		}
	})
}

func TestActivityKeepsItsLockButNoPermitWhileItsSecondLimitIsFull(t *testing.T) {
	t.Parallel()
	locks := locksOn(t, miniredis.RunT(t))
	onlyPermit, err := locks.Acquire(t.Context(), "tenant", locking.WithPlaces(1))
	testinfra.Must(t, err)
	granted := make(map[string]*locking.Lease)
	l := critical(t, grantHook{locks, func(lease *locking.Lease) { granted[lease.Resource()] = lease }}, Options{}).waiter.locks
	l.locks = []string{"order"}
	l.limits = []callheader.Limit{{Name: "model", Permits: 1}, {Name: "tenant", Permits: 1}}
	l.onWait = func(*waitlist.Ticket, waitlist.Turn) error {
		if permit := granted["model"]; permit == nil || permit.Err() == nil {
			t.Error("the activity waits for the second limit; want it to have taken and released a permit of the first")
		}
		return onlyPermit.Release(t.Context())
	}
	testinfra.Must(t, l.acquire(t.Context(), time.Now().Add(time.Minute)))
	if err := granted["order"].Err(); err != nil {
		t.Errorf("the lock has ended with %v; want it held throughout", err)
	}
}

// withTwoPermits returns a locker that holds a permit of each of two limits.
func withTwoPermits(t *testing.T) *locker {
	t.Helper()
	server := miniredis.RunT(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	space, err := keys.NewSpace("temporal-redis", "")
	testinfra.Must(t, err)
	l := critical(t, locksOn(t, server), Options{}).waiter.locks
	l.view = limits.NewView(client, space, "worker", slog.New(slog.DiscardHandler))
	t.Cleanup(func() { testinfra.Must(t, errors.Join(l.view.Close(context.Background()), client.Close())) })
	l.limits = []callheader.Limit{{Name: "model", Permits: 1}, {Name: "tenant", Permits: 1}}
	l.onWait = func(*waitlist.Ticket, waitlist.Turn) error { return nil }
	testinfra.Must(t, l.acquire(t.Context(), time.Now().Add(time.Minute)))
	testinfra.Eventually(t, "the code may start", l.mayStart)
	return l
}

func TestBackoffAppliesToEachLimitOfTheActivity(t *testing.T) {
	t.Parallel()
	l := withTwoPermits(t)
	l.backoff(time.Hour)
	for _, each := range l.limits {
		testinfra.Eventually(t, each.Name+" backs off", func() bool { return l.stateOf(lineOf(each)).Reason == limits.Backoff })
	}
}

func TestCodeDoesNotStartIfEitherLimitBacksOffAfterItsGrant(t *testing.T) {
	t.Parallel()
	for index := range 2 {
		l := withTwoPermits(t)
		l.view.Backoff(idOf(lineOf(l.limits[index])), time.Hour)
		if l.mayStart() {
			t.Errorf("the code may start while %s backs off", l.limits[index].Name)
		}
	}
}
