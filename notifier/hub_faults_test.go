package notifier

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// The pub/sub connection is dead but was not closed. CheckEvery is an hour, so that only the probe
// can detect this.
func TestHub_replaces_a_dead_connection(t *testing.T) {
	t.Parallel()
	server, direct := embedded(t)
	proxy := faultproxy.Start(t, server.Addr())
	h := openHub(t, through(t, proxy, nil), SubscriberOptions{
		CheckEvery: time.Hour, ProbeEvery: 300 * time.Millisecond, Timeout: 500 * time.Millisecond,
	})
	p := openPublisher(t, direct, PublisherOptions{})
	s := mustSubscribe(t, h, "w")
	mustPublish(t, p, status("w", "a", 1, StatusRunning))
	expect(t, receive(t, s, 1), []string{"a RUNNING"})
	proxy.BlackHolePresent(faultproxy.ToClient)
	mustPublish(t, p, status("w", "a", 1, StatusSuccess))
	expect(t, receive(t, s, 1), []string{"a SUCCESS"})
}

// The reply that is lost would say that a run begins. The host's client may retry commands.
func TestHub_lists_a_workflow_although_the_first_reply_is_lost(t *testing.T) {
	t.Parallel()
	for _, retries := range []int{-1, 3} {
		server, direct := embedded(t)
		proxy := faultproxy.Start(t, server.Addr())
		client := through(t, proxy, func(o *redis.Options) { o.MaxRetries = retries })
		p := openPublisher(t, client, PublisherOptions{})
		mustPublish(t, p, status("other", "a", 1, StatusRunning)) // opens a connection and loads the script
		mustFlush(t, p)
		proxy.LoseReplies()
		mustPublish(t, p, status("w", "a", 1, StatusRunning))
		mustFlush(t, p)
		if proxy.Counts().RepliesLost == 0 {
			t.Fatal("the proxy lost no reply")
		}
		ids, _, err := openHub(t, direct, SubscriberOptions{}).Active(t.Context(), 0, 10)
		if err != nil || !slices.Contains(ids, "w") {
			t.Errorf("with MaxRetries %d: got active workflows %q, %v; want w among them", retries, ids, err)
		}
	}
}

// Replies are lost often, and the host's client retries commands. The server may execute an append
// from a broken connection after the publisher has checked the log and before it repeats the append.
// The log then has the events twice, and subscribers get them once.
//
// Promise: Subscribers get each event once
func TestHub_delivers_each_event_once_although_replies_are_lost(t *testing.T) {
	t.Parallel()
	server, direct := embedded(t)
	proxy := faultproxy.Start(t, server.Addr())
	client := through(t, proxy, func(o *redis.Options) {
		o.MaxRetries, o.MinRetryBackoff, o.MaxRetryBackoff = 5, time.Microsecond, time.Microsecond
	})
	p := openPublisher(t, client, PublisherOptions{Timeout: time.Second})
	s := mustSubscribe(t, openHub(t, direct, SubscriberOptions{}), "w")
	const n = 200
	for i := range n {
		ev := progress("w", "a") // progress is never a repeated state, so only the number shows a repeat
		ev.Data = fmt.Append(nil, i)
		mustPublish(t, p, ev)
		if i%10 == 0 {
			proxy.LoseReplies()
			mustFlush(t, p)
		}
	}
	for i := range n {
		select {
		case ev := <-s.Events():
			if string(ev.Data) != fmt.Sprint(i) {
				t.Fatalf("got %+v; want event %d", ev, i)
			}
		case <-time.After(testTimeout):
			t.Fatalf("did not get event %d", i)
		}
	}
}
