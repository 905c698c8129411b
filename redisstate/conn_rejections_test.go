package redisstate

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

const quotaReply = "ERR max requests limit exceeded"

// rejectWith lets a server respond to each command with the error that reply returns, unless that is "".
func rejectWith(redis *miniredis.Miniredis, reply func(command string, args []string) string) {
	redis.Server().SetPreHook(func(c *server.Peer, command string, args ...string) bool {
		text := reply(command, args)
		if text != "" {
			c.WriteError(text)
		}
		return text != ""
	})
}

func connectQuietly(t *testing.T, o Options) *Conn {
	t.Helper()
	if o.Logger == nil {
		o.Logger = quiet().Logger
	}
	o.Registerer = quiet().Registerer
	conn, err := Connect(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func onEachClient(t *testing.T, test func(*testing.T, *miniredis.Miniredis, *Conn)) {
	t.Helper()
	for _, scheme := range []string{"redis", "redis+cluster", "the application's"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			redis := newServer(t)
			o := Options{URL: scheme + "://" + redis.Addr(), PoolSize: 1}
			if scheme == "the application's" {
				o = Options{Client: newClient(t, redis)}
			}
			test(t, redis, connectQuietly(t, o))
		})
	}
}

func TestUnknownReply_is_an_outage_if_the_probe_is_rejected_too(t *testing.T) {
	t.Parallel()
	for name, served := range map[string][]string{"everything": nil, "all but PING": {"HELLO", "PING", "CLUSTER"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onEachClient(t, func(t *testing.T, redis *miniredis.Miniredis, conn *Conn) {
				store := newStore(t, conn.Client(), Options{})
				rejectWith(redis, func(command string, _ []string) string {
					if slices.Contains(served, command) {
						return ""
					}
					return quotaReply
				})
				_, readErr := store.Get(t.Context(), ID("a"))
				_, writeErr := store.Set(t.Context(), Entry{ID: "a", Value: 1})
				for _, err := range []error{readErr, writeErr} {
					if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), quotaReply) {
						t.Errorf("got %v; want ErrUnavailable with the reply", err)
					}
				}
				if err := conn.Check(t.Context()); err != nil && !errors.Is(err, ErrUnavailable) {
					t.Errorf("got %v, which would fail the start of a worker", err)
				}

				conn.Health().Start()
				testinfra.Eventually(t, "Redis is down", func() bool { return !conn.Health().Available() })
				redis.Server().SetPreHook(nil)
				testinfra.Eventually(t, "Redis is back", conn.Health().Available)
			})
		})
	}
}

func TestUnknownReply_about_one_value_is_no_outage(t *testing.T) {
	t.Parallel()
	for _, toProbe := range []string{"", "NOPERM no permissions to access a key", "UNBLOCKED the slot has moved"} {
		t.Run(toProbe, func(t *testing.T) {
			t.Parallel()
			onEachClient(t, func(t *testing.T, redis *miniredis.Miniredis, conn *Conn) {
				rejectWith(redis, func(command string, args []string) string {
					switch {
					case command != "SET":
						return ""
					case strings.Contains(args[0], "@health"):
						return toProbe
					}
					return "ERR max single record size exceeded"
				})
				_, err := newStore(t, conn.Client(), Options{}).Set(t.Context(), Entry{ID: "a", Value: 1})
				if err == nil || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrDenied) {
					t.Errorf("got %v; want a permanent error", err)
				}
			})
		})
	}
}

func TestUnknownReply_to_the_applications_own_command_causes_no_probe(t *testing.T) {
	t.Parallel()
	redis := newServer(t)
	must(t, redis.Set("own", "text"))
	client := connectQuietly(t, Options{Client: newClient(t, redis)}).Client()
	if err := client.Incr(t.Context(), "own").Err(); err == nil || len(redis.Keys()) != 1 {
		t.Errorf("got %v and the keys %q; want an error, and no key of a probe", err, redis.Keys())
	}
}

func TestConn_replaces_a_connection_whose_login_has_expired(t *testing.T) {
	t.Parallel()
	redis := newServer(t)
	conn := connectQuietly(t, Options{URL: "redis://" + redis.Addr()})
	must(t, conn.Check(t.Context()))
	var hasLoggedIn atomic.Bool
	rejectWith(redis, func(command string, _ []string) string {
		if command == "HELLO" {
			hasLoggedIn.Store(true)
		}
		if hasLoggedIn.Load() {
			return ""
		}
		return "NOAUTH Authentication required."
	})
	must(t, conn.Check(t.Context()))
}

// A proxy sends the replies of a transaction one by one.
func TestConn_does_not_reuse_the_connection_of_a_rejected_transaction(t *testing.T) {
	t.Parallel()
	redis := newServer(t)
	client := connectQuietly(t, Options{URL: "redis://" + redis.Addr(), MaxRetries: -1}).Client()
	rejectWith(redis, func(command string, _ []string) string {
		switch command {
		case "MULTI":
			return "BUSY now"
		case "GET":
			<-t.Context().Done()
		}
		return ""
	})
	transaction := client.TxPipeline()
	transaction.Get(t.Context(), "a")
	if _, err := transaction.Exec(t.Context()); err == nil {
		t.Fatal("got no error for the transaction")
	}
	must(t, client.Ping(t.Context()).Err())
}
