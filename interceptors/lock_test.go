package interceptors

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/locking"
)

// locksOn returns another lock manager for the server.
func locksOn(t *testing.T, server *miniredis.Miniredis) *locking.Manager {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1})
	m, err := locking.New(client, locking.Options{Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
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
	a.info.Namespace, a.info.WorkflowExecution.ID = "default", "order-17"
	a.policy, a.res, a.began = Policy{Config: Off, Lock: On, Status: Off, Pause: On}, Resources{Locks: locks}, time.Now()
	return a
}

// run runs an attempt from its lock to its end.
func (a *attempt) run(ctx context.Context, code func(context.Context) error) error {
	err := a.lock(ctx)
	if err == nil {
		_, err = a.runCode(ctx, func(ctx context.Context) (any, error) { return nil, code(ctx) })
		err = a.unlock(ctx, err)
	}
	if _, _, f := a.outcome(ctx, err); f != nil {
		return a.errorOf(f, err)
	}
	return err
}

// If an attempt gets no more time for its waits, a wait leaves the code half of what remains.
func TestWaitLeavesTimeForTheCode(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ limit, left, want time.Duration }{
		"half of the remaining time":        {limit: time.Hour, left: time.Hour, want: 30 * time.Minute},
		"the limit if half is longer":       {limit: 10 * time.Minute, left: time.Hour, want: 10 * time.Minute},
		"the limit if there is no deadline": {limit: time.Hour, want: time.Hour},
		"a moment if no time is left":       {limit: time.Hour, left: -time.Second, want: shortestWait},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				if test.left != 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.left)
					defer cancel()
				}
				if got := waitLimit(ctx, test.limit); got != test.want {
					t.Errorf("got a wait of %v; want %v", got, test.want)
				}
			})
		})
	}
}

// If an activity lost its lease but no other owner had the lock since, its result counts. That
// also holds if a key function returns a resource twice.
func TestResultCountsIfNoOtherOwnerHadTheLock(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	a := critical(t, locksOn(t, server), Options{LockKeys: map[string]func(activity.Info) ([]string, error){
		"accounts": func(activity.Info) ([]string, error) { return []string{"b", "a", "b"}, nil },
	}})
	a.policy.LockKey = "accounts"
	err := a.run(t.Context(), func(ctx context.Context) error {
		server.Del("temporal-redis:lock:{b}")
		for _, lease := range locking.AllFromContext(ctx) {
			if err := lease.Renew(t.Context()); lease.Resource() == "b" && !errors.Is(err, locking.ErrNotHeld) {
				t.Errorf("got %v from Renew; want ErrNotHeld", err)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// An activity that is cancelled after it lost its lease ends as cancelled. Without the
// cancellation it would be retried.
func TestCancellationPrevailsOverALostLease(t *testing.T) {
	t.Parallel()
	failed := errors.New("no money")
	for name, test := range map[string]struct {
		unseen  bool  // the loss is noticed at the release
		first   bool  // the cancellation comes before the loss
		why     error // why the context ends; nil: it does not end
		returns func(ctx context.Context) error
		lost    bool // the attempt ends with LeaseLost
	}{
		"cancelled; the code returns ctx.Err":       {why: temporal.NewCanceledError(), returns: context.Context.Err},
		"cancelled; the code returns the cause":     {why: temporal.NewCanceledError(), returns: context.Cause},
		"cancelled; the code returns an error":      {why: temporal.NewCanceledError(), returns: func(context.Context) error { return failed }},
		"cancelled; the code returns CanceledError": {why: temporal.NewCanceledError(), returns: func(context.Context) error { return temporal.NewCanceledError() }},
		"cancelled; the code fails for good":        {why: temporal.NewCanceledError(), returns: func(context.Context) error { return temporal.NewNonRetryableApplicationError("no", "No", nil) }},
		"cancelled; the release finds the loss":     {why: temporal.NewCanceledError(), unseen: true, returns: context.Context.Err},
		"the same, and the code returns an error":   {why: temporal.NewCanceledError(), unseen: true, returns: func(context.Context) error { return failed }},
		"cancelled before the loss":                 {why: temporal.NewCanceledError(), first: true, returns: context.Context.Err},
		"lost; the code succeeds":                   {unseen: true, returns: func(context.Context) error { return nil }, lost: true},
		"lost; the code returns ctx.Err":            {returns: context.Context.Err, lost: true},
		"lost; the code returns an error":           {returns: func(context.Context) error { return failed }, lost: true},
		"lost; the worker stops":                    {why: context.Canceled, returns: context.Context.Err, lost: true},
		"lost; the code returns CanceledError":      {returns: func(context.Context) error { return temporal.NewCanceledError() }, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := miniredis.RunT(t)
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			err := critical(t, locksOn(t, server), Options{}).run(ctx, func(ctx context.Context) error {
				if test.first {
					cancel(test.why)
				}
				server.FlushAll()
				if lease, _ := locking.FromContext(ctx); !test.unseen {
					if err := lease.Renew(t.Context()); !errors.Is(err, locking.ErrNotHeld) {
						t.Errorf("got %v from Renew; want ErrNotHeld", err)
					}
					<-ctx.Done()
				}
				if test.why != nil {
					cancel(test.why)
					<-ctx.Done()
				}
				return test.returns(ctx)
			})
			app, isApp := errors.AsType[*temporal.ApplicationError](err)
			if test.lost != (isApp && app.Type() == LeaseLost) || test.lost == temporal.IsCanceledError(err) {
				t.Errorf("got %v (%T)", err, err)
			}
		})
	}
}

// Code that has outlived its time-out keeps out the next attempt, but not for ever.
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
			lease, err := locks.Acquire(t.Context(), "order")
			if err != nil {
				t.Fatal(err)
			}
			over, cancel := context.WithDeadline(t.Context(), time.Now().Add(-test.late))
			defer cancel()
			_, end := withLeases(over, []*locking.Lease{lease})
			defer end()
			wait := 10 * time.Second
			if test.held {
				wait = 200 * time.Millisecond
			}
			if _, err := locks.Acquire(t.Context(), "order", locking.WithWait(wait)); errors.Is(err, locking.ErrNotAcquired) != test.held {
				t.Errorf("the next attempt got %v; want the lock to be held: %v", err, test.held)
			}
		})
	}
}
