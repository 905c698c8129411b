package activities_test

import (
	"context"
	"errors"
	"testing"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
)

func TestConfig_decodes_one_value_for_each_attempt(t *testing.T) {
	t.Parallel()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	ref := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})[0]
	env.SetCall(ref, "", interceptors.Policy{})
	discount := func(ctx context.Context) error {
		config, err := activities.Config[chargeConfig](ctx)
		if err != nil {
			return err
		}
		config.Amount--
		if again, _ := activities.Config[chargeConfig](ctx); again != config || config.Amount != 41 {
			t.Errorf("got %v and then %v; want one value with 41", config, again)
		}
		return nil
	}
	env.RegisterActivity(discount)
	for range 2 {
		_, err := env.ExecuteActivity(discount)
		testinfra.Must(t, err)
	}
	if shared, _, err := redisstate.For[chargeConfig](env.Store()).Get(t.Context(), ref.Key()); err != nil || shared.Amount != 42 {
		t.Errorf("the store has %v, %v; want 42", shared, err)
	}
}

func TestRef_returns_the_ref_of_the_config_that_the_activity_was_called_with(t *testing.T) {
	t.Parallel()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	refs := env.SaveConfigs(
		redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}},
		redisstate.Entry{ID: "refund", Value: chargeConfig{Amount: 7}},
	)
	env.RegisterActivity(activities.Ref)
	for _, want := range refs {
		env.SetCall(want, "", interceptors.Policy{})
		result, err := env.ExecuteActivity(activities.Ref)
		testinfra.Must(t, err)
		var got redisstate.Ref
		testinfra.Must(t, result.Get(&got))
		if got != want {
			t.Errorf("got %v; want %v", got, want)
		}
	}
}

func TestRef_fails_without_a_config_or_the_plugin(t *testing.T) {
	t.Parallel()
	if _, err := activities.Ref(t.Context()); !errors.Is(err, activities.ErrNoPlugin) {
		t.Errorf("without the plugin: got %v; want ErrNoPlugin", err)
	}
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	testinfra.Must(t, runActivity(env, func(ctx context.Context) error {
		if _, err := activities.Ref(ctx); !errors.Is(err, activities.ErrNoConfig) {
			t.Errorf("without a config: got %v; want ErrNoConfig", err)
		}
		return nil
	}))
}
