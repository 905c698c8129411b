package notifier

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"
)

func TestSubscribeAll_polls_without_PSUBSCRIBE(t *testing.T) {
	t.Parallel()
	for _, reply := range []string{"ERR unknown command 'psubscribe'", "NOPERM no permissions", "ERR not in your plan"} {
		t.Run(reply, func(t *testing.T) {
			t.Parallel()
			redis, client := embedded(t)
			var tries atomic.Int64
			redis.Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
				if command == "PSUBSCRIBE" {
					tries.Add(1)
					c.WriteError(reply)
				}
				return command == "PSUBSCRIBE"
			})
			p, h := openPublisher(t, client, PublisherOptions{}), openHub(t, client, SubscriberOptions{CheckEvery: 50 * time.Millisecond})
			ctx, cancel := context.WithTimeout(t.Context(), listEvery/2)
			defer cancel()
			all, err := h.SubscribeAll(ctx)
			if err != nil {
				t.Fatal(err)
			}
			for _, id := range []string{"a", "b", "c", "d"} {
				mustPublish(t, p, status(id, "", 0, StatusRunning), final(id, "", StatusSuccess))
				for _, want := range []Status{StatusRunning, StatusSuccess} {
					if ev := <-all.Events(); ev.WorkflowID != id || ev.Status != want {
						t.Fatalf("got %+v; want %s of %s", ev, want, id)
					}
				}
			}
			if !h.Connected() || tries.Load() > 2 {
				t.Errorf("got %+v and %d tries; want no outage, and no stream of tries", h.Outage(), tries.Load())
			}
		})
	}
}

func TestSubscribeAll_fails_without_any_way_to_subscribe(t *testing.T) {
	t.Parallel()
	redis, client := embedded(t)
	redis.Server().SetPreHook(func(c *server.Peer, command string, _ ...string) bool {
		isDenied := strings.HasSuffix(command, "SUBSCRIBE")
		if isDenied {
			c.WriteError("NOPERM no permissions to access a channel")
		}
		return isDenied
	})
	if _, err := openHub(t, client, SubscriberOptions{}).SubscribeAll(t.Context()); !errors.Is(err, ErrDenied) {
		t.Errorf("got %v; want ErrDenied", err)
	}
}

func TestSubscribe_takes_a_used_up_quota_for_an_outage(t *testing.T) {
	t.Parallel()
	redis, client := embedded(t)
	redis.SetError("ERR max requests limit exceeded")
	h := openHub(t, client, SubscriberOptions{ConnectTimeout: 200 * time.Millisecond})
	if _, err := h.Subscribe(t.Context(), "a"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v; want ErrUnavailable", err)
	}
}

// The listings of an outage are written together.
func TestIndex_is_written_with_fewer_than_4000_arguments_a_command(t *testing.T) {
	t.Parallel()
	redis, client := embedded(t)
	redis.Server().SetPreHook(func(_ *server.Peer, command string, args ...string) bool {
		if len(args) >= 3999 {
			t.Errorf("got %s with %d arguments", command, len(args))
		}
		return false
	})
	const workflows = 2500
	listings := make(map[string]listing)
	for i := range workflows {
		listings[fmt.Sprint(i)] = listing{active: true}
	}
	index := openPublisher(t, client, PublisherOptions{}).index
	index.putBack(listings)
	if err := index.write(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := len(active(t, openHub(t, client, SubscriberOptions{}), workflows)); n != workflows {
		t.Errorf("got %d active workflows; want %d", n, workflows)
	}
}
