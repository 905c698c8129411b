package interceptors_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

type chargeConfig struct {
	Amount int `json:"amount"`
}

func charge(ctx context.Context) (int, error) {
	config, err := activities.Config[chargeConfig](ctx)
	if err != nil {
		return 0, err
	}
	return config.Amount, nil
}

func applicationError(t *testing.T, err error) *temporal.ApplicationError {
	t.Helper()
	var app *temporal.ApplicationError
	if !errors.As(err, &app) {
		t.Fatalf("got the error %v (%T); want an ApplicationError", err, err)
	}
	return app
}

func TestActivity(t *testing.T) {
	t.Parallel()

	t.Run("reads the config of its reference", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		env.RegisterActivity(charge)
		refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
		env.SetCall(refs[0], "charge-card", interceptors.Policy{})
		result, err := env.ExecuteActivity(charge)
		if err != nil {
			t.Fatal(err)
		}
		var amount int
		if err := result.Get(&amount); err != nil || amount != 42 {
			t.Errorf("got %d, %v; want 42", amount, err)
		}
	})

	t.Run("fails without a reference and names the remedy", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		env.RegisterActivity(charge)
		_, err := env.ExecuteActivity(charge)
		if err == nil || !strings.Contains(err.Error(), "interceptors.WithConfig") {
			t.Errorf("got %v; want the remedy", err)
		}
	})

	t.Run("fails for good if its policy requires a config and the call has none", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		env.RegisterActivity(charge)
		env.SetCall(redisstate.Ref{}, "", interceptors.Policy{Config: interceptors.On})
		_, err := env.ExecuteActivity(charge)
		if app := applicationError(t, err); app.Type() != interceptors.PolicyInvalid || !app.NonRetryable() {
			t.Errorf("got the error %s, non-retryable %v", app.Type(), app.NonRetryable())
		}
	})

	t.Run("fails with a retryable error if its config is gone", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		env.RegisterActivity(charge)
		refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 1}})
		// The store's near cache still has this content, so the reference has another digest.
		gone := redisstate.Ref{ID: "gone", Digest: refs[0].Digest[:len(refs[0].Digest)-1] + "0"}
		env.SetCall(gone, "", interceptors.Policy{})
		_, err := env.ExecuteActivity(charge)
		if app := applicationError(t, err); app.Type() != interceptors.ConfigNotFound || app.NonRetryable() || app.NextRetryDelay() != 0 {
			t.Errorf("got the error %s, non-retryable %v, delay %v",
				app.Type(), app.NonRetryable(), app.NextRetryDelay())
		}
	})
}

func TestCriticalActivity(t *testing.T) {
	t.Parallel()

	t.Run("has a lease with a fence in its context", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		critical := func(ctx context.Context) (bool, error) {
			lease, ok := locking.FromContext(ctx)
			if !ok {
				return false, errors.New("no lease in the context")
			}
			fence, err := activities.Fence(ctx)
			return err == nil && fence > 0 && fence == lease.Fence(), err
		}
		env.RegisterActivityWithOptions(critical, activity.RegisterOptions{Name: "critical"})
		env.SetCall(redisstate.Ref{}, "", interceptors.Critical)
		result, err := env.ExecuteActivity(critical)
		if err != nil {
			t.Fatal(err)
		}
		var ok bool
		if err := result.Get(&ok); err != nil || !ok {
			t.Errorf("the fence differs from that of the lease (%v)", err)
		}
	})

	t.Run("locks every resource that its key function returns", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
			LockKeys: map[string]func(activity.Info) ([]string, error){
				"accounts": func(activity.Info) ([]string, error) { return []string{"b", "a", "b"}, nil },
			},
		}})
		critical := func(ctx context.Context) (names []string, err error) {
			for _, lease := range locking.AllFromContext(ctx) {
				names = append(names, lease.Resource())
			}
			locks, err := env.Plugin().Locks(ctx)
			if err != nil {
				return nil, err
			}
			for _, name := range []string{"a", "b"} {
				if _, err := locks.Acquire(context.WithoutCancel(t.Context()), name, locking.WithWait(0)); !errors.Is(err, locking.ErrNotAcquired) {
					return nil, fmt.Errorf("%s is not locked: %w", name, err)
				}
				if _, err := locks.Acquire(ctx, name); !errors.Is(err, locking.ErrReentrant) {
					return nil, fmt.Errorf("got %[2]w for a second lock of %[1]s", name, err)
				}
			}
			return names, nil
		}
		env.RegisterActivityWithOptions(critical, activity.RegisterOptions{Name: "critical"})
		env.SetCall(redisstate.Ref{}, "", interceptors.Policy{Lock: interceptors.On, LockKey: "accounts"})
		result, err := env.ExecuteActivity(critical)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		if err := result.Get(&names); err != nil || !slices.Equal(names, []string{"b", "a", "b"}) {
			t.Errorf("got leases for %v, %v", names, err)
		}
		locks, err := env.Plugin().Locks(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leases, err := locking.AcquireAll(t.Context(), locks, []string{"a", "b"}, locking.WithWait(0))
		if err != nil {
			t.Fatalf("the locks are still held: %v", err)
		}
		for _, lease := range leases {
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})

	t.Run("fails if its key function is unknown or returns no resource", func(t *testing.T) {
		t.Parallel()
		for key, want := range map[string]struct{ typ, says string }{
			"accounts": {interceptors.PolicyInvalid, "names nothing"}, "nameless": {interceptors.PolicyInvalid, "empty"},
			"others": {interceptors.LockKeyUnknown, "no such function"}, // another worker may have it
		} {
			env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
				LockKeys: map[string]func(activity.Info) ([]string, error){
					"accounts": func(activity.Info) ([]string, error) { return nil, nil },
					"nameless": func(activity.Info) ([]string, error) { return []string{""}, nil },
				},
			}})
			critical := func(context.Context) error { return nil }
			env.RegisterActivityWithOptions(critical, activity.RegisterOptions{Name: "critical"})
			env.SetCall(redisstate.Ref{}, "", interceptors.Policy{Lock: interceptors.On, LockKey: key})
			_, err := env.ExecuteActivity(critical)
			if app := applicationError(t, err); app.Type() != want.typ || !strings.Contains(app.Error(), want.says) ||
				app.NonRetryable() != (want.typ == interceptors.PolicyInvalid) {
				t.Errorf("%s: got the error %v", key, app)
			}
		}
	})

	// The lease ends because its renewals fail. The result of the activity counts if no other
	// owner had the lock meanwhile.
	t.Run("keeps its result after it lost the lease, unless another owner had the lock", func(t *testing.T) {
		t.Parallel()
		for name, otherOwner := range map[string]bool{"no other owner": false, "another owner": true} {
			url := "embedded://" + uuid.NewString()
			env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{Redis: redisstate.Options{URL: url}}})
			critical := func(ctx context.Context) (string, error) {
				lease, _ := locking.FromContext(ctx)
				locks, err := env.Plugin().Locks(ctx)
				if err != nil {
					return "", err
				}
				deleteLocks(t, url)
				if err := lease.Renew(ctx); !errors.Is(err, locking.ErrNotHeld) {
					return "", fmt.Errorf("renewed: %w", err)
				}
				<-ctx.Done()
				if !errors.Is(context.Cause(ctx), locking.ErrLost) {
					return "", context.Cause(ctx)
				}
				if otherOwner {
					other, err := locks.Acquire(context.WithoutCancel(t.Context()), lease.Resource())
					if err != nil {
						return "", err
					}
					if err := other.Release(t.Context()); err != nil {
						return "", err
					}
				}
				return "done", nil
			}
			env.RegisterActivityWithOptions(critical, activity.RegisterOptions{Name: "critical"})
			env.SetCall(redisstate.Ref{}, "", interceptors.Critical)
			result, err := env.ExecuteActivity(critical)
			switch {
			case !otherOwner && err != nil:
				t.Errorf("%s: got the error %v", name, err)
			case !otherOwner:
				var text string
				if err := result.Get(&text); err != nil || text != "done" {
					t.Errorf("%s: got %q, %v; want done", name, text, err)
				}
			default:
				if app := applicationError(t, err); app.Type() != interceptors.LeaseLost {
					t.Errorf("%s: got the error %v", name, app)
				}
			}
		}
	})

	t.Run("cannot return ErrResultPending", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		critical := func(context.Context) error { return activity.ErrResultPending }
		env.RegisterActivityWithOptions(critical, activity.RegisterOptions{Name: "critical"})
		env.SetCall(redisstate.Ref{}, "", interceptors.Critical)
		_, err := env.ExecuteActivity(critical)
		if app := applicationError(t, err); app.Type() != interceptors.PolicyInvalid || !app.NonRetryable() {
			t.Errorf("got the error %v", app)
		}
	})

	t.Run("cannot be a local activity", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{DefaultPolicy: interceptors.Critical}})
		_, err := env.ExecuteLocalActivity(func(context.Context) error { return nil })
		if app := applicationError(t, err); app.Type() != interceptors.PolicyInvalid || strings.Count(app.Error(), "regular activity") != 1 {
			t.Errorf("got the error %v", app)
		}
	})
}

// deleteLocks deletes all locks of an embedded Redis, as if they had expired.
func deleteLocks(t *testing.T, url string) {
	t.Helper()
	conn, err := redisstate.Connect(t.Context(), redisstate.Options{URL: url, Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	names, err := conn.Client().Keys(t.Context(), "*:lock:{*").Result()
	if err != nil || len(names) == 0 {
		t.Fatalf("got the locks %v, %v", names, err)
	}
	if err := conn.Client().Del(t.Context(), names...).Err(); err != nil {
		t.Fatal(err)
	}
}
