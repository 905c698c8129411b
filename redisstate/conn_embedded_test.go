package redisstate

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestEmbedded_is_shared_by_name_until_its_last_connection_closes(t *testing.T) {
	t.Parallel()
	url := "embedded://" + t.Name()
	realTLS := TLSOptions{Mode: TLSOn, CAFile: "/no/such/file"} // an embedded Redis ignores these
	one := connect(t, Options{URL: url})
	two := connect(t, Options{URL: url, TLS: realTLS, SentinelMaster: "m"})
	other := connect(t, Options{URL: url + "-other"})
	for _, conn := range []*Conn{one, two, other} {
		must(t, conn.Check(t.Context()))
	}
	if one.Endpoint() != url {
		t.Errorf("got endpoint %s; want %s", one.Endpoint(), url)
	}

	get := func(c *Conn) string { return c.Client().Get(t.Context(), "k").Val() }
	must(t, one.Client().Set(t.Context(), "k", "mine", time.Hour).Err())
	if get(two) != "mine" || get(other) != "" {
		t.Fatalf("got %q from the same name and %q from another; want mine and nothing", get(two), get(other))
	}
	for range 2 { // the second Close has no effect
		must(t, one.Close())
	}
	if get(two) != "mine" {
		t.Fatal("the data was lost when the first connection closed")
	}
	must(t, two.Close())
	if again := connect(t, Options{URL: url}); get(again) != "" {
		t.Fatal("the data still exists after the last connection closed")
	}
}

func TestEmbedded_requires_a_password(t *testing.T) {
	t.Parallel()
	conn := connect(t, Options{URL: "embedded://" + t.Name()})
	other := redis.NewClient(&redis.Options{Addr: conn.Client().(*redis.Client).Options().Addr, MaxRetries: -1})
	t.Cleanup(func() { _ = other.Close() })
	if err := other.Ping(t.Context()).Err(); err == nil {
		t.Fatal("a client without the password could connect")
	}
}

func TestEmbedded_expires_keys(t *testing.T) {
	t.Parallel()
	conn := connect(t, Options{URL: "embedded://" + t.Name()})
	o := quiet()
	o.FixedTTL = true // else the reads extend its life
	store := newStore(t, conn.Client(), o)
	save(t, store, Entry{ID: "a", Value: 1, TTL: 50 * time.Millisecond})
	deadline := time.Now().Add(10 * time.Second)
	for {
		_, err := store.Get(t.Context(), ID("a"))
		if errors.Is(err, ErrNotFound) {
			return
		}
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("got %v; want ErrNotFound within 10s", err)
		}
	}
}
