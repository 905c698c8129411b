//go:build integration

package redisstate

import (
	"crypto/rand"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestCluster_ignores_a_server_of_the_URL_that_is_no_member(t *testing.T) {
	t.Parallel()
	removed := "redis+cluster://" + redistest.Start(t, redistest.WithConfig("cluster-enabled", "yes")).Addr()
	both := removed + "," + redistest.SharedCluster(t).Nodes()[0].Addr()
	for range 20 { // go-redis queries the servers in random order
		store := newStore(t, connectTo(t, both), Options{Namespace: rand.Text()})
		save(t, store, Entry{ID: "a", Value: 1})
		wantCount(t, 1)(store.Count(t.Context(), Scope{}))
	}

	_, err := newStore(t, connectTo(t, removed), Options{}).Count(t.Context(), Scope{})
	wantError(t, "without a member", err, ErrUnavailable, "was removed")
}

func connectTo(t *testing.T, url string) redis.UniversalClient {
	t.Helper()
	o := quiet()
	o.URL = url
	conn, err := Connect(t.Context(), o)
	testinfra.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn.Client()
}
