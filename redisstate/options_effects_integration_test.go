//go:build integration

package redisstate

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestConnect_logs_in_with_the_user_and_the_TLS_of_its_options(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithMutualTLS(), redistest.WithUser("shop", "on", ">secret", "~*", "+@all"))
	o := quiet()
	o.URL, o.Username, o.Password = "redis://"+server.Addr(), "shop", "secret"
	o.TLS = TLSOptions{Mode: TLSOn, Config: server.Options().TLSConfig}
	if got, err := connect(t, o).Client().Do(t.Context(), "ACL", "WHOAMI").Text(); got != "shop" {
		t.Errorf("got the user %q, %v; want shop", got, err)
	}
}
