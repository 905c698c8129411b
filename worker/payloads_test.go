package worker

import (
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"
	commonpb "go.temporal.io/api/common/v1"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestPayloads_report_a_client_that_the_program_has_closed(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: mini.Start(t).Addr()})
	plugin := run(t, Options{Redis: redisstate.Options{Client: client}})
	claim, err := plugin.payloads.store(t.Context(), &commonpb.Payload{Data: []byte("large")})
	if err != nil || claim[claimID] == "" {
		t.Fatal(claim, err)
	}
	plugin.stop(t.Context(), "a") // else the value would still be in memory
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := plugin.payloads.retrieve(t.Context(), claim); !errors.Is(err, redisstate.ErrClosed) {
		t.Errorf("got %v; want ErrClosed", err)
	}
}
