package worker_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestPublisher_names_the_option_that_allows_a_large_event(t *testing.T) {
	t.Parallel()
	data := json.RawMessage(`"` + strings.Repeat("x", 17<<10) + `"`)
	publishWith := func(events notifier.PublisherOptions) error {
		o := testOptions()
		o.Events = events
		publisher, err := newPlugin(t, o).Publisher(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return publisher.Publish(notifier.Event{Kind: notifier.KindProgress, WorkflowID: "w", Data: data})
	}

	err := publishWith(notifier.PublisherOptions{})
	wantErrorWith(t, err, "MaxDataBytes", "Options.Events")
	if err := publishWith(notifier.PublisherOptions{MaxDataBytes: 32 << 10}); err != nil {
		t.Errorf("got %v with a higher limit; want no error", err)
	}
}

func TestRedis_gives_the_client_and_options_of_a_cache(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.TemporalNamespace = "orders"
	client, options, err := newPlugin(t, o).Redis(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	loads := 0
	load := func(context.Context, string) (int, error) {
		loads++
		return 7, nil
	}
	states, err := redisstate.NewCache(client, redisstate.CacheOptions[int]{Kind: "workflow", Load: load}, options)
	if err != nil {
		t.Fatal(err)
	}

	// On a busy machine, a read may give up on Redis and load the state again.
	testinfra.Eventually(t, "a read needs no load", func() bool {
		loadsBefore := loads
		if state, err := states.Get(t.Context(), "a"); state != 7 || err != nil {
			t.Fatalf("got %d, %v; want 7", state, err)
		}
		return loads == loadsBefore
	})
	keys, err := client.Keys(t.Context(), "temporal-redis:orders:*").Result()
	if err != nil || len(keys) == 0 {
		t.Errorf("got %v, %v; want keys in the plugin's namespace", keys, err)
	}
}
