package worker_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/worker"
)

func urlsOf(servers []*miniredis.Miniredis) (urls []string) {
	for _, server := range servers {
		urls = append(urls, "redis://"+server.Addr())
	}
	return urls
}

func countWithALock(servers []*miniredis.Miniredis) (count int) {
	isLock := func(key string) bool { return strings.Contains(key, ":lock:{") }
	for _, server := range servers {
		if slices.ContainsFunc(server.Keys(), isLock) {
			count++
		}
	}
	return count
}

func TestLockURLs_come_from_the_environment(t *testing.T) {
	t.Parallel()
	for name, separator := range map[string]string{"commas": ",", "commas and spaces": " , ", "lines": "\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configs := mini.Start(t)
			masters := []*miniredis.Miniredis{mini.Start(t), mini.Start(t), mini.Start(t)}
			o := testOptions()
			o.Redis.URL = ""
			o.LockQuarantine = noQuarantine
			o.Environment = environment(map[string]string{
				"TEMPORAL_NAMESPACE": "default",
				"REDIS_URL":          "redis://" + configs.Addr(),
				"REDIS_LOCK_URLS":    strings.Join(urlsOf(masters), separator),
			})
			manager, err := newPlugin(t, o).Locks(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			lease, err := manager.Acquire(t.Context(), "order")
			if err != nil {
				t.Fatal(err)
			}
			if got := countWithALock(masters); got < 2 {
				t.Errorf("got the lock on %d of 3 masters; want a majority", got)
			}
			if keys := configs.Keys(); len(keys) != 0 {
				t.Errorf("got the keys %v on the config server; want none", keys)
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNewPlugin_rejects_invalid_LockURLs(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		urls []string
		want string // in the error
	}{
		"an even number":                   {urls: []string{"redis://a", "redis://b"}, want: "2 masters"},
		"an unknown scheme":                {urls: []string{"redis://a", "redis://b", "postgres://:" + canary + "@c"}, want: "master 3"},
		"a user is set without a password": {urls: []string{"redis://a", "redis://u@b", "redis://c"}, want: "master 2"},
		"an empty URL":                     {urls: []string{""}, want: "master 1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions()
			o.LockURLs = test.urls
			_, err := worker.NewPlugin(o)
			wantErrorWith(t, err, test.want, "REDIS_LOCK_URLS")
			wantNoCanary(t, err)
			if !errors.Is(err, worker.ErrInvalidOptions) {
				t.Errorf("got %v; want ErrInvalidOptions", err)
			}
		})
	}
}

// A retried release whose first reply was lost would look like a lost lease.
func TestLockURLs_have_clients_that_retry_no_command(t *testing.T) {
	t.Parallel()
	o := optionsFor(mini.Start(t).Addr())
	o.Redis.MaxRetries = 2
	for range 3 {
		o.LockURLs = append(o.LockURLs, "redis://"+mini.Start(t).Addr())
	}
	configs, masters, err := newPlugin(t, o).Conns(t.Context())
	testinfra.Must(t, err)
	var retries []int
	for _, conn := range append(masters, configs) {
		retries = append(retries, conn.Client().(*redis.Client).Options().MaxRetries)
	}
	if want := []int{0, 0, 0, 2}; !slices.Equal(retries, want) {
		t.Errorf("the clients of the lock masters and of the configs retry %v times; want %v", retries, want)
	}
}
