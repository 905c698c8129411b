package bus

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// recorder is a bus that records its callbacks.
type recorder struct {
	*Bus
	confirmed chan string
	lost      chan error
	messages  chan *redis.Message
}

func open(t *testing.T, o Options) (*recorder, *miniredis.Miniredis) {
	t.Helper()
	server := mini.Start(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	return record(t, client, o), server
}

// record returns a bus on a client. Both close with the test.
func record(t *testing.T, client *redis.Client, o Options) *recorder {
	t.Helper()
	t.Cleanup(func() { _ = client.Close() })
	r := &recorder{confirmed: make(chan string, 1000), lost: make(chan error, 1000), messages: make(chan *redis.Message, 1000)}
	o.ProbeEvery = 1500 * time.Millisecond // a stall of two intervals looks like a dead connection
	o.Timeout = time.Minute
	o.Op = "test: listen"
	o.Family = "test"
	o.Log = slog.New(slog.DiscardHandler)
	r.Bus = New(client, o)
	t.Cleanup(r.Close)
	return r
}

func (r *recorder) Subscribe(name string) (unsubscribe func()) {
	state := func(err error) {
		if err != nil {
			r.lost <- err
		} else {
			r.confirmed <- name
		}
	}
	return r.Bus.Subscribe(name, Listener{State: state, Message: func(m *redis.Message) { r.messages <- m }})
}

// next returns the next value of a channel.
func next[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(30 * time.Second):
		t.Fatal("got nothing in time")
	}
	panic("not reached")
}

func TestBus_follows_the_set_of_channels(t *testing.T) {
	t.Parallel()
	b, server := open(t, Options{})
	for range 50 {
		unsubscribeA := b.Subscribe("a")
		unsubscribeB := b.Subscribe("b")
		for range 2 {
			next(t, b.confirmed)
		}
		if n := server.PubSubNumSub("a")["a"]; n != 1 {
			t.Fatalf("%d connections are subscribed; want 1", n)
		}
		server.Publish("a", "for a")
		if m := next(t, b.messages); m.Channel != "a" || m.Payload != "for a" {
			t.Fatalf("got %v; want the message for a", m)
		}
		unsubscribeA()
		unsubscribeB()
		unsubscribeC := b.Subscribe("c")
		next(t, b.confirmed)
		unsubscribeC()
		if n := server.PubSubNumSub("a")["a"]; n != 0 {
			t.Fatalf("%d connections are subscribed to a; want 0", n)
		}
	}
}

func TestBus_delivers_messages_that_match_a_pattern(t *testing.T) {
	t.Parallel()
	b, server := open(t, Options{Patterns: true})
	b.Subscribe("w:*")
	next(t, b.confirmed)
	server.Publish("other", "no")
	server.Publish("w:1", "yes")
	if m := next(t, b.messages); m.Channel != "w:1" || m.Payload != "yes" {
		t.Errorf("got %v; want the message of w:1", m)
	}
}

func TestBus_confirms_again_after_a_lost_connection(t *testing.T) {
	t.Parallel()
	b, server := open(t, Options{})
	b.Subscribe("a")
	next(t, b.confirmed)
	server.Close()
	if err := next(t, b.lost); !errors.Is(err, rediserr.ErrUnavailable) || b.Connected() {
		t.Errorf("got %v, connected: %v; want ErrUnavailable", err, b.Connected())
	}
	mini.Restart(t, server)
	next(t, b.confirmed)
	if !b.Connected() {
		t.Error("it is not connected again")
	}
	server.Publish("a", "hello")
	next(t, b.messages)
}

func TestBus_keeps_a_quiet_connection(t *testing.T) {
	t.Parallel()
	b, server := open(t, Options{})
	b.Subscribe("a")
	next(t, b.confirmed)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range 2 * silentAfter {
		before := server.CommandCount()
		for server.CommandCount() == before { // until the next probe
			<-tick.C
		}
	}
	if len(b.confirmed)+len(b.lost) > 0 {
		t.Error("the client replaced the connection")
	}
}

func TestBus_subscribes_when_Redis_permits_it(t *testing.T) {
	t.Parallel()
	b, server := open(t, Options{})
	server.SetError("NOPERM this user has no permissions to access one of the channels")
	b.Subscribe("a")
	if err := next(t, b.lost); !errors.Is(err, rediserr.ErrDenied) {
		t.Errorf("got %v; want ErrDenied", err)
	}
	server.SetError("")
	next(t, b.confirmed)
}

func TestBus_starts_and_stops_any_number_of_times(t *testing.T) {
	t.Parallel()
	for i := range 50 {
		b, server := open(t, Options{})
		unsubscribeA := b.Subscribe("a")
		if i%2 == 0 { // the others are closed while they connect
			next(t, b.confirmed)
		}
		b.Close()
		b.Close()
		if len(b.lost) > 0 {
			t.Fatalf("got %v; want no error from Close", <-b.lost)
		}
		testinfra.Eventually(t, "the connection is closed", func() bool { return server.CurrentConnectionCount() == 0 })
		unsubscribeA()
	}
}

func TestBus_keeps_a_name_until_its_last_listener_leaves(t *testing.T) {
	t.Parallel()
	first, server := open(t, Options{})
	second := &recorder{Bus: first.Bus, confirmed: make(chan string, 10), messages: make(chan *redis.Message, 10)}
	unsubscribeFirst := first.Subscribe("a")
	next(t, first.confirmed)
	second.Subscribe("a")
	next(t, second.confirmed)
	server.Publish("a", "for both")
	next(t, first.messages)
	next(t, second.messages)

	unsubscribeFirst()
	server.Publish("a", "for the second")
	next(t, second.messages)
	if len(first.messages) > 0 {
		t.Error("the listener that has left got a message")
	}
}
