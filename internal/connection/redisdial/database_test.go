package redisdial

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestDatabaseOf_returns_a_number_only_if_it_is_certain(t *testing.T) {
	t.Parallel()
	onConnect := func(context.Context, *redis.Conn) error { return nil }
	for name, test := range map[string]struct {
		client redis.UniversalClient
		want   string
	}{
		"the default":               {client: redis.NewClient(&redis.Options{}), want: "0"},
		"Sentinel":                  {client: redis.NewFailoverClient(&redis.FailoverOptions{DB: 2}), want: "2"},
		"a wrapper with options":    {client: struct{ *redis.Client }{redis.NewClient(&redis.Options{DB: 2})}, want: "2"},
		"OnConnect with a number":   {client: redis.NewClient(&redis.Options{DB: 2, OnConnect: onConnect}), want: "2"},
		"OnConnect without one":     {client: redis.NewClient(&redis.Options{OnConnect: onConnect})},
		"a wrapper without options": {client: struct{ redis.UniversalClient }{redis.NewClient(&redis.Options{DB: 2})}},
		"a ClusterClient":           {client: redis.NewClusterClient(&redis.ClusterOptions{})},
	} {
		if got := DatabaseOf(test.client); got != test.want {
			t.Errorf("%s: got %q; want %q", name, got, test.want)
		}
		_ = test.client.Close()
	}
}
