package redisstate

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestConnect_gives_the_client_each_option_and_each_parameter_of_the_URL(t *testing.T) {
	t.Parallel()
	url := "redis://" + newServer(t).Addr()
	for source, o := range map[string]Options{
		"options": {
			URL: url, ClientName: "shop", PoolSize: 7, MinIdleConns: 1, MaxRetries: 5,
			DialTimeout: 11 * time.Second, ReadTimeout: 12 * time.Second, WriteTimeout: 13 * time.Second,
			PoolTimeout: 14 * time.Second, IdleTimeout: 15 * time.Second,
		},
		"URL": {
			URL: url + "?client_name=shop&pool_size=7&min_idle_conns=1&max_retries=5" +
				"&dial_timeout=11s&read_timeout=12s&write_timeout=13s&pool_timeout=14s&idle_timeout=15s",
		},
	} {
		client := connect(t, o).Client().(*redis.Client).Options()
		for name, value := range map[string]struct{ got, want any }{
			"ClientName":   {got: client.ClientName, want: "shop"},
			"PoolSize":     {got: client.PoolSize, want: 7},
			"MinIdleConns": {got: client.MinIdleConns, want: 1},
			"MaxRetries":   {got: client.MaxRetries, want: 5},
			"DialTimeout":  {got: client.DialTimeout, want: 11 * time.Second},
			"ReadTimeout":  {got: client.ReadTimeout, want: 12 * time.Second},
			"WriteTimeout": {got: client.WriteTimeout, want: 13 * time.Second},
			"PoolTimeout":  {got: client.PoolTimeout, want: 14 * time.Second},
			"IdleTimeout":  {got: client.ConnMaxIdleTime, want: 15 * time.Second},
		} {
			if value.got != value.want {
				t.Errorf("%s from the %s: got %v; want %v", name, source, value.got, value.want)
			}
		}
	}
}

func TestCacheOptions_name_the_keys_and_bound_states_and_changes(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	cache, err := NewCache(connect(t, Options{URL: "redis://" + server.Addr()}).Client(), CacheOptions[int]{
		Kind: "invoice", TTL: 7 * time.Hour, ChangeTimeout: 4 * time.Hour,
		Load: func(context.Context, string) (int, error) { return 1, nil },
	}, quiet())
	must(t, err)
	defer cache.Close()
	isState := func(key string) bool { return strings.Contains(key, "invoice") && server.TTL(key) > 6*time.Hour }
	testinfra.Eventually(t, "a key with the Kind and the TTL", func() bool { // a read skips a slow Redis
		must(t, errorOf(cache.Get(t.Context(), "a")))
		return slices.ContainsFunc(server.Keys(), isState)
	}, server.Dump)
	must(t, cache.Change(t.Context(), []string{"a"}, func(ctx context.Context) (map[string]int, error) {
		if deadline, _ := ctx.Deadline(); time.Until(deadline).Round(time.Hour) != 3*time.Hour {
			t.Errorf("the transaction may take %v; want three quarters of ChangeTimeout", time.Until(deadline))
		}
		return nil, nil
	}))
}
