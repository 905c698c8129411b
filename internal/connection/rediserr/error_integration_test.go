//go:build integration

package rediserr_test

import (
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestText_leaves_out_the_values_in_real_errors(t *testing.T) {
	t.Parallel()
	const secret = "C4n4ry"
	type C4n4ry struct{} // go-redis prints the type of an argument that it cannot send
	ctx, client := t.Context(), redistest.Start(t).Client(t)

	// A real Redis does not break its protocol, but another service on its port does.
	other := mini.Start(t)
	other.Server().SetPreHook(func(peer *server.Peer, command string, args ...string) bool {
		if command == "ECHO" {
			peer.WriteRaw(args[0])
		}
		return command == "ECHO"
	})
	garbled := redis.NewClient(&redis.Options{Addr: other.Addr()})
	t.Cleanup(func() { _ = garbled.Close() })

	for name, err := range map[string]error{
		"an unknown command":         client.Do(ctx, "renamed", "key", secret).Err(),
		"an unsupported argument":    client.Set(ctx, "key", C4n4ry{}, 0).Err(),
		"text instead of a list":     client.Process(ctx, redis.NewSliceCmd(ctx, "eval", "return {ok=ARGV[1]}", 0, secret)),
		"text instead of a number":   client.Process(ctx, redis.NewIntCmd(ctx, "echo", secret)),
		"another protocol":           garbled.Echo(ctx, secret+"\r\n").Err(),
		"another line ending":        garbled.Echo(ctx, secret+"\n").Err(),
		"another protocol, read raw": garbled.Process(ctx, redis.NewRawCmd(ctx, "echo", secret+"\r\n")),
	} {
		if err == nil || !strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v from the client; want an error that repeats the value", name, err)
		} else if text := rediserr.Text(err); text == "" || strings.Contains(text, secret) {
			t.Errorf("%s: got %q; want the cause without the value", name, text)
		}
	}
}
