//go:build integration

package notifier

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Each attempt to append fails, and there are many.
func TestLog_neither_publishes_nor_writes_what_Redis_refuses(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ reject, allow []any }{ // commands for Redis
		"out of memory": {[]any{"config", "set", "maxmemory", "1"}, []any{"config", "set", "maxmemory", "0"}},
		"no replicas":   {[]any{"config", "set", "min-replicas-to-write", "1"}, []any{"config", "set", "min-replicas-to-write", "0"}},
		"no ZADD":       {[]any{"acl", "setuser", "app", "-zadd"}, []any{"acl", "setuser", "app", "+zadd"}},
		"no HDEL":       {[]any{"acl", "setuser", "app", "-hdel"}, []any{"acl", "setuser", "app", "+hdel"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithUser("app", "on", ">secret", "~*", "&*", "+@all"))
			control := server.ControlClient(t)
			options := server.Options()
			options.Username, options.Password = "app", "secret"
			client := redis.NewClient(options)
			t.Cleanup(func() { _ = client.Close() })
			plain := control.Subscribe(t.Context(), "workflow:w")
			defer plain.Close()
			if _, err := plain.Receive(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := control.Do(t.Context(), test.reject...).Err(); err != nil {
				t.Fatal(err)
			}
			p := openPublisher(t, client, PublisherOptions{})
			for range 3 {
				if _, err := p.Append(t.Context(), final("w", "a", StatusSuccess)); err == nil {
					t.Fatal("got no error")
				}
			}
			if err := control.Do(t.Context(), test.allow...).Err(); err != nil {
				t.Fatal(err)
			}
			id, err := p.Append(t.Context(), final("w", "a", StatusSuccess))
			if err != nil {
				t.Fatal(err)
			}
			message, err := plain.ReceiveMessage(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got, _ := parseMessage(message.Payload); got != id {
				t.Errorf("got a message with the id %d; want %d alone", got, id)
			}
			if n := control.LLen(t.Context(), eventKeys(t, "w").Log).Val(); n != 1 {
				t.Errorf("got %d entries in the log; want 1", n)
			}
		})
	}
}
