//go:build integration

package notifier

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// publishRunning publishes RUNNING for the tasks with numbers in [from, to). It returns the events that
// subscribers must receive.
func publishRunning(t *testing.T, p *BackgroundPublisher, from, to int) (want []string) {
	t.Helper()
	for n := from; n < to; n++ {
		mustPublish(t, p, status("w", fmt.Sprint(n), 1, StatusRunning))
		want = append(want, fmt.Sprint(n, " RUNNING"))
	}
	return want
}

func TestNotifier_resumes_after_a_crash_of_a_persistent_Redis(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithPersistence())
	p := openPublisher(t, server.Client(t), PublisherOptions{})
	s := mustSubscribe(t, openHub(t, server.Client(t), SubscriberOptions{}), "w")
	for round := range 3 {
		want := publishRunning(t, p, round*100, round*100+50)
		server.Kill()
		want = append(want, publishRunning(t, p, round*100+50, round*100+100)...) // buffered during the outage
		server.MustRestart(t)
		expect(t, receive(t, s, 100), want)
	}
}

func TestNotifier_publishes_when_permission_is_granted(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.WithUser("app", "on", ">secret", "~*", "resetchannels", "+@all"))
	options := server.Options()
	options.Username, options.Password = "app", "secret"
	client := redis.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	h := openHub(t, client, SubscriberOptions{ConnectTimeout: time.Hour})
	if _, err := h.Subscribe(t.Context(), "w"); !errors.Is(err, ErrDenied) {
		t.Fatalf("got %v; want ErrDenied", err)
	}
	p := openPublisher(t, client, PublisherOptions{})
	want := publishRunning(t, p, 0, 10)
	testinfra.Eventually(t, "Flush returns ErrDenied", func() bool { // only after an attempt to publish
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		return errors.Is(p.Flush(ctx), ErrDenied)
	})
	if n := client.Exists(t.Context(), eventKeys(t, "w").Log).Val(); n != 0 {
		t.Error("got entries in the log that were not published; want none")
	}
	if err := server.ControlClient(t).Do(t.Context(), "acl", "setuser", "app", "allchannels").Err(); err != nil {
		t.Fatal(err)
	}
	expect(t, receive(t, mustSubscribe(t, h, "w", FromStart()), 10), want)
}

// When a slot moves to another master, the old one ends the subscriptions to its channels.
func TestHub_follows_a_sharded_channel_to_another_master(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Nodes()[0].Addr()}, ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = client.Close() })
	p := openPublisher(t, client, PublisherOptions{Sharded: true})
	// Without reads and probes, only the end of the subscription shows the move.
	s := mustSubscribe(t, openHub(t, client, SubscriberOptions{Sharded: true, CheckEvery: time.Hour, ProbeEvery: time.Hour}), "w")
	want := publishRunning(t, p, 0, 10)
	expect(t, receive(t, s, 10), want)
	slot, err := cluster.Slot(t.Context(), "workflow:w")
	if err != nil {
		t.Fatal(err)
	}
	for round := range 2 {
		if _, err := cluster.Failover(t.Context(), slot); err != nil {
			t.Fatal(err)
		}
		want = publishRunning(t, p, 10+round*10, 20+round*10)
		expect(t, receive(t, s, 10), want)
	}
}

func TestNew_refuses_Sharded_without_a_cluster(t *testing.T) {
	t.Parallel()
	client := redistest.Shared(t).Client(t)
	if _, err := NewPublisher(client, PublisherOptions{Sharded: true}); err == nil {
		t.Error("got a publisher; want an error")
	}
	if _, err := NewSubscriber(client, SubscriberOptions{Sharded: true}); err == nil {
		t.Error("got a subscriber; want an error")
	}
}
