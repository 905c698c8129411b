package worker_test

import (
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func TestPlugin_never_guesses_the_prefix_of_shared_keys(t *testing.T) {
	t.Parallel()
	address := mini.Start(t).Addr()
	own := redis.NewClient(&redis.Options{Addr: address})
	t.Cleanup(func() { _ = own.Close() })
	shared, embedded := redisstate.Options{URL: "redis://" + address}, testOptions().Redis
	shop := map[string]string{"TEMPORAL_NAMESPACE": "shop"}
	for name, test := range map[string]struct {
		redis     redisstate.Options
		lockURLs  []string
		option    string
		variables map[string]string
		client    *client.Options
		want      string // empty for an error
	}{
		"nothing":                     {redis: shared},
		"an empty variable":           {redis: shared, variables: map[string]string{"TEMPORAL_NAMESPACE": " "}},
		"the program's Redis client":  {redis: redisstate.Options{Client: own}},
		"embedded, with shared locks": {redis: embedded, lockURLs: []string{shared.URL}},
		"embedded":                    {redis: embedded, want: "temporal-redis:default"},
		"the variable":                {redis: shared, variables: shop, want: "temporal-redis:shop"},
		"the option":                  {redis: shared, variables: shop, option: "bank", want: "temporal-redis:bank"},
		"a prefix":                    {redis: shared, variables: map[string]string{"REDIS_NAMESPACE": "own"}, want: "own"},
		"a client":                    {redis: shared, client: &client.Options{}, want: "temporal-redis:default"},
		"a client and the variable":   {redis: shared, variables: shop, client: &client.Options{}, want: "temporal-redis:default"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions()
			o.Redis, o.LockURLs, o.TemporalNamespace, o.Environment = test.redis, test.lockURLs, test.option, environment(test.variables)
			plugin := newPlugin(t, o)
			if test.client != nil {
				mustConfigureClient(t, plugin, test.client)
			}
			_, got, err := plugin.Redis(t.Context())
			if got.Namespace != test.want || errors.Is(err, worker.ErrInvalidOptions) != (test.want == "") {
				t.Errorf("got the prefix %q and %v; want %q", got.Namespace, err, test.want)
			}
		})
	}
}

func pluginWithoutNamespace(t *testing.T) *worker.Plugin {
	t.Helper()
	o := optionsFor(mini.Start(t).Addr())
	o.Environment, o.TemporalNamespace = environment(nil), ""
	return newPlugin(t, o)
}

func TestPlugin_without_a_namespace_checks_Redis_but_hands_out_no_locks(t *testing.T) {
	t.Parallel()
	plugin := pluginWithoutNamespace(t)
	if err := plugin.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, err := plugin.Locks(t.Context())
	wantErrorWith(t, err, "client.Dial", "TEMPORAL_NAMESPACE", "Options.TemporalNamespace")

	if err := plugin.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := plugin.Locks(t.Context()); !errors.Is(err, worker.ErrClosed) {
		t.Errorf("got %v after Close; want ErrClosed", err)
	}
}

func TestPlugin_takes_the_namespace_of_a_client_after_it_has_rejected_a_call(t *testing.T) {
	t.Parallel()
	plugin := pluginWithoutNamespace(t)
	_, err := plugin.Store(t.Context())
	wantErrorWith(t, err, "TEMPORAL_NAMESPACE")

	mustConfigureClient(t, plugin, &client.Options{Namespace: "shop"})
	if _, got, err := plugin.Redis(t.Context()); err != nil || got.Namespace != "temporal-redis:shop" {
		t.Errorf("got the prefix %q and %v; want that of the client", got.Namespace, err)
	}
}
