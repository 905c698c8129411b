package interceptors_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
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

// wantFinal fails the test unless err is a non-retryable ApplicationError of this type.
func wantFinal(t *testing.T, err error, errType string) {
	t.Helper()
	if app := applicationError(t, err); app.Type() != errType || !app.NonRetryable() {
		t.Errorf("got %v; want the non-retryable error %s", app, errType)
	}
}

// wantRetryable fails the test unless err is an ApplicationError of this type, after which the configured retry policy applies.
func wantRetryable(t *testing.T, err error, errType string) {
	t.Helper()
	if app := applicationError(t, err); app.Type() != errType || app.NonRetryable() || app.NextRetryDelay() != 0 {
		t.Errorf("got %v with the delay %v; want the retryable error %s without one", app, app.NextRetryDelay(), errType)
	}
}

func TestActivityReadsItsConfigOrFailsWithTheCause(t *testing.T) {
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
		if err == nil || !strings.Contains(err.Error(), "temporalredis.WithConfig") {
			t.Errorf("got %v; want the remedy", err)
		}
	})

	t.Run("fails permanently if its policy requires a config and the call has none", func(t *testing.T) {
		t.Parallel()
		env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
		env.RegisterActivity(charge)
		env.SetCall(redisstate.Ref{}, "", interceptors.Policy{Config: interceptors.On})
		_, err := env.ExecuteActivity(charge)
		wantFinal(t, err, interceptors.PolicyInvalid)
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
		wantRetryable(t, err, interceptors.ConfigNotFound)
	})
}
