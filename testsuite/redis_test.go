package testsuite_test

import (
	"errors"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
)

func TestRedis_expires_keys_in_real_time(t *testing.T) {
	t.Parallel()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	env.SaveConfigs(redisstate.Entry{ID: "brief", Value: 1, TTL: 10 * time.Millisecond})
	testinfra.Eventually(t, "the config has expired", func() bool {
		_, err := env.Store().TTL(t.Context(), redisstate.Key{ID: "brief"}) // A read would extend the TTL.
		return errors.Is(err, redisstate.ErrNotFound)
	})
}
