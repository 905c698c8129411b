package web

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestPreload_follows_all_workflows_before_any_request(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Preload: true})
	testinfra.Eventually(t, "a subscription to all workflows", func() bool { return f.redis.PubSubNumPat() > 0 })
}
