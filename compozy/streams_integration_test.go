//go:build integration

package compozy_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

func TestStreamPublisher_appends_only_what_it_may_publish(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	admin := redistest.Start(t).Client(t)
	allow := func(channels string) {
		must(t, admin.Do(ctx, "ACL", "SETUSER", "worker", "on", ">secret", "~temporal-redis:*", "+@all", channels).Err())
	}
	allow("&workflow:*")
	h := newHarnessWith(t, &redis.Options{Addr: admin.Options().Addr, Username: "worker", Password: "secret"})
	streams := h.streams()
	if _, err := streams.Publish(ctx, "exec", hostEvent{Type: "llm_chunk", Data: "denied"}); !errors.Is(err, notifier.ErrDenied) {
		t.Errorf("got %v; want ErrDenied", err)
	}

	allow("&temporal-redis:*")
	live := h.subscribe(t, streams.Channel("exec"))
	published, err := streams.Publish(ctx, "exec", hostEvent{Type: "llm_chunk", Data: "Hi"})
	must(t, err)
	var got hostEnvelope
	must(t, json.Unmarshal(live(), &got))
	if got.ID != published.ID || got.Type != "llm_chunk" || string(got.Data) != `"Hi"` {
		t.Errorf("got %+v; want %+v", got, published)
	}
	if replayed, err := streams.Replay(ctx, "exec", fromStart, noLimit); err != nil || len(replayed) != 1 {
		t.Errorf("got %+v, %v; want only the second event", replayed, err)
	}
}
