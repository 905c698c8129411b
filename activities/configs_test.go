package activities_test

import (
	"context"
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
