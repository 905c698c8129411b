package interceptors_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// criticalEnv runs critical activities on an embedded Redis.
type criticalEnv struct {
	*testsuite.ActivityEnvironment
	t   *testing.T
	url string
}

// newCriticalEnv returns an environment whose worker has the key function "accounts", which returns these names.
func newCriticalEnv(t *testing.T, accounts ...string) criticalEnv {
	url := "embedded://" + uuid.New().String()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
		Redis: redisstate.Options{URL: url},
		LockKeys: map[string]func(activity.Info) ([]string, error){
			"accounts": func(activity.Info) ([]string, error) { return accounts, nil },
		},
	}})
	return criticalEnv{ActivityEnvironment: env, t: t, url: url}
}

var locksAccounts = interceptors.Policy{Lock: interceptors.On, LockKey: "accounts"}

// run runs an attempt of code under a policy, and returns its error. It fails the test if a success loses the result.
func (e criticalEnv) run(policy interceptors.Policy, code func(context.Context) error) error {
	e.t.Helper()
	withResult := func(ctx context.Context) (string, error) { return "done", code(ctx) }
	e.RegisterActivityWithOptions(withResult, activity.RegisterOptions{Name: "critical"})
	e.SetCall(redisstate.Ref{}, "", policy)
	encoded, err := e.ExecuteActivity("critical")
	if err != nil {
		return err
	}
	var result string
	if err := encoded.Get(&result); err != nil || result != "done" {
		e.t.Errorf("got the result %q, %v; want done", result, err)
	}
	return nil
}

// tryLock takes a lock without a wait and releases it, and returns the first error.
func (e criticalEnv) tryLock(ctx context.Context, name string) error {
	locks, err := e.Plugin().Locks(ctx)
	if err != nil {
		return err
	}
	lease, err := locks.Acquire(ctx, name, locking.WithWait(0))
	if err != nil {
		return err
	}
	return lease.Release(ctx)
}

// loseLease deletes the lock of the running activity, as if it had expired, and waits until the activity knows.
func (e criticalEnv) loseLease(ctx context.Context) *locking.Lease {
	e.t.Helper()
	if err := e.deleteLocks(e.t.Context()); err != nil {
		e.t.Error(err)
	}
	lease, _ := locking.FromContext(ctx)
	if err := lease.Renew(ctx); !errors.Is(err, locking.ErrNotHeld) {
		e.t.Errorf("got %v from Renew; want ErrNotHeld", err)
		return lease
	}
	<-ctx.Done()
	if cause := context.Cause(ctx); !errors.Is(cause, locking.ErrLost) {
		e.t.Errorf("the activity's context ended with %v; want ErrLost", cause)
	}
	return lease
}

func (e criticalEnv) deleteLocks(ctx context.Context) error {
	conn, err := redisstate.Connect(ctx, redisstate.Options{URL: e.url, Registerer: prometheus.NewRegistry()})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	names, err := conn.Client().Keys(ctx, "*:lock:{*").Result()
	if err != nil {
		return err
	}
	return conn.Client().Del(ctx, names...).Err() // it fails without names
}

func doNothing(context.Context) error { return nil }

func TestCriticalActivity_has_a_lease_with_a_fencing_token(t *testing.T) {
	t.Parallel()
	err := newCriticalEnv(t).run(interceptors.Critical, func(ctx context.Context) error {
		lease, ok := locking.FromContext(ctx)
		if !ok {
			return errors.New("no lease in the context")
		}
		fence, err := activities.Fence(ctx)
		if fence == 0 || fence != lease.Fence() {
			t.Errorf("got the fencing token %d; want that of the lease, %d", fence, lease.Fence())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestCriticalActivity_locks_all_that_its_key_function_returns(t *testing.T) {
	t.Parallel()
	accounts := []string{"b", "a", "b"}
	env := newCriticalEnv(t, accounts...)
	var leased []string
	err := env.run(locksAccounts, func(ctx context.Context) error {
		for _, lease := range locking.AllFromContext(ctx) {
			leased = append(leased, lease.Resource())
		}
		for _, name := range accounts {
			if err := env.tryLock(t.Context(), name); !errors.Is(err, locking.ErrNotAcquired) {
				t.Errorf("another owner got %v for %s; want ErrNotAcquired", err, name)
			}
			if err := env.tryLock(ctx, name); !errors.Is(err, locking.ErrReentrant) {
				t.Errorf("the activity got %v for a second lock of %s; want ErrReentrant", err, name)
			}
		}
		return nil
	})
	if err != nil || !slices.Equal(leased, accounts) {
		t.Errorf("got leases for %v, %v; want %v", leased, err, accounts)
	}

	for _, name := range accounts {
		if err := env.tryLock(t.Context(), name); err != nil {
			t.Errorf("got %v for %s after the activity; want it to be free", err, name)
		}
	}
}

func wantText(t *testing.T, err error, part string) {
	t.Helper()
	if app := applicationError(t, err); strings.Count(app.Error(), part) != 1 {
		t.Errorf("got %v; want it to say %q, once", app, part)
	}
}

func TestCriticalActivity_is_not_retried_if_its_key_function_returns_nothing(t *testing.T) {
	t.Parallel()
	for says, accounts := range map[string][]string{"returned nothing": nil, "is empty": {""}} {
		err := newCriticalEnv(t, accounts...).run(locksAccounts, doNothing)
		wantFinal(t, err, interceptors.PolicyInvalid)
		wantText(t, err, says)
	}
}

// Another worker may have the function.
func TestCriticalActivity_is_retried_if_its_key_function_is_unknown(t *testing.T) {
	t.Parallel()
	err := newCriticalEnv(t).run(interceptors.Policy{Lock: interceptors.On, LockKey: "others"}, doNothing)
	wantRetryable(t, err, interceptors.LockKeyUnknown)
	wantText(t, err, "no such function")
}

func TestCriticalActivity_keeps_its_result_if_nobody_held_the_lost_lock(t *testing.T) {
	t.Parallel()
	env := newCriticalEnv(t)
	err := env.run(interceptors.Critical, func(ctx context.Context) error {
		env.loseLease(ctx)
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestCriticalActivity_loses_its_result_if_another_owner_held_the_lock(t *testing.T) {
	t.Parallel()
	env := newCriticalEnv(t)
	err := env.run(interceptors.Critical, func(ctx context.Context) error {
		lost := env.loseLease(ctx)
		if err := env.tryLock(t.Context(), lost.Resource()); err != nil {
			t.Errorf("the other owner got %v", err)
		}
		return nil
	})
	wantRetryable(t, err, interceptors.LeaseLost)
}

func TestCriticalActivity_cannot_return_ErrResultPending(t *testing.T) {
	t.Parallel()
	err := newCriticalEnv(t).run(interceptors.Critical, func(context.Context) error { return activity.ErrResultPending })
	wantFinal(t, err, interceptors.PolicyInvalid)
}

func TestCriticalActivity_cannot_be_a_local_activity(t *testing.T) {
	t.Parallel()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{DefaultPolicy: interceptors.Critical}})
	_, err := env.ExecuteLocalActivity(doNothing)
	wantFinal(t, err, interceptors.PolicyInvalid)
	wantText(t, err, "lock, limit or policy cannot be applied")
	wantText(t, err, "regular activity, or schedule it without WithLock and WithLimit, and with Policy.Lock Off")
}
