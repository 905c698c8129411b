package notifier

import (
	"strconv"
	"testing"
)

// Promise: Subscribers that miss events get a gap event and the present statuses
func TestSubscription_that_resumes_after_its_log_is_gone_gets_a_gap(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, status("w", "a", 1, StatusRunning))
	mustFlush(t, p)
	last := nextOf(t, mustSubscribe(t, openHub(t, client, SubscriberOptions{}), "w", FromStart()))
	mustPublish(t, p, status("w", "a", 1, StatusSuccess))
	mustFlush(t, p)
	server.FlushAll()

	resumed := mustSubscribe(t, openHub(t, client, SubscriberOptions{}), "w", After(last.Epoch, last.ID))
	mustPublish(t, p, status("w", "b", 1, StatusRunning))
	expect(t, receive(t, resumed, 1), []string{"gap " + GapRestarted})
	expect(t, receive(t, resumed, 1), []string{"b RUNNING"})
}

// The workflow has ended, so no later log tells the subscription.
func TestSubscription_that_is_behind_when_its_log_goes_gets_a_gap(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	hub := openHub(t, client, SubscriberOptions{Buffer: 1})
	slow, quick := mustSubscribe(t, hub, "w"), mustSubscribe(t, hub, "w")
	const published = 100
	for task := range published {
		mustPublish(t, p, status("w", strconv.Itoa(task), 1, StatusRunning))
		nextOf(t, quick)
	}
	server.FlushAll()

	for range published {
		if ev := nextOf(t, slow); ev.Kind == KindGap {
			expect(t, []string{ev.Reason}, []string{GapRestarted})
			return
		}
	}
	t.Error("the slow subscription got every event; want it to have fallen behind")
}
