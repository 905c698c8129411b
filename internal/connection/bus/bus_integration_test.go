//go:build integration

package bus

import (
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestBus_keeps_its_connection_when_Redis_rejects_one_more_channel(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithUser("app", "on", ">secret", "resetchannels", "&allowed", "+@all"))
	control, options := server.ControlClient(t), server.Options()
	options.Username, options.Password = "app", "secret"
	b := record(t, redis.NewClient(options), Options{})
	b.Subscribe("allowed")
	next(t, b.confirmed)

	b.Subscribe("forbidden")
	if err := next(t, b.lost); !errors.Is(err, rediserr.ErrDenied) {
		t.Errorf("got %v; want ErrDenied", err)
	}
	control.Publish(t.Context(), "allowed", "hello")
	next(t, b.messages)

	if err := control.Do(t.Context(), "acl", "setuser", "app", "&forbidden").Err(); err != nil {
		t.Fatal(err)
	}
	if name := next(t, b.confirmed); name != "forbidden" {
		t.Errorf("got a confirmation of %q, as after a new connection; want one of the channel that is permitted now", name)
	}
}
