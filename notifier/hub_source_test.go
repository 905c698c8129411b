package notifier

import (
	"strconv"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestDefaultSource_serves_all_kinds_of_subscribers_unless_they_choose_another(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, changed(status("w", "", 0, StatusRunning), func(ev *Event) { ev.Time = time.Now().Add(-time.Hour) }))
	mustFlush(t, p)
	open := func() (*Hub, *fakeSource) {
		h, source := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond}), new(fakeSource)
		h.sources.Default = func() StatusSource { return source }
		return h, source
	}

	h, source := open()
	mustSubscribe(t, h, "w")
	source.awaitPolls(t)

	h, source = open()
	_, err := h.SubscribeAll(t.Context())
	testinfra.Must(t, err)
	source.awaitPolls(t)

	h, source = open()
	h.Overview(t.Context(), OverviewOptions{OnEvent: func(Event) {}})
	testinfra.Eventually(t, "the overview queries the source", func() bool { return source.count() > 0 })

	h, source = open()
	own := new(fakeSource)
	mustSubscribe(t, h, "other", WithStatusSource(nil))
	mustSubscribe(t, h, "w", WithStatusSource(own))
	mustSubscribe(t, h, "w")
	own.awaitPolls(t)
	if source.count() > 0 {
		t.Error("the default source was queried; want only the chosen one")
	}
}

func TestHub_makes_few_queries_at_the_rate_limit_of_Temporal(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	h, source := openHub(t, client, SubscriberOptions{StatusEvery: 10 * time.Millisecond}), new(fakeSource)
	h.sources.IsThrottled = func() bool { return true }
	began := time.Now()
	for i := range 100 {
		mustSubscribe(t, h, strconv.Itoa(i), WithStatusSource(source))
	}
	source.awaitPolls(t)
	const queues = 2 // for new subscriptions, and for later queries
	if got, most := source.count(), queues*(1+int(time.Since(began).Seconds())); got > most {
		t.Errorf("got %d queries; want at most %d", got, most)
	}
}

func TestHub_checks_ended_runs_despite_the_rate_limit_of_Temporal(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	p, h, source := openPublisher(t, client, PublisherOptions{}), openHub(t, client, SubscriberOptions{StatusEvery: time.Hour}), new(fakeSource)
	h.sources.IsThrottled = func() bool { return true }
	const workflows = 20
	for i := range workflows {
		mustPublish(t, p, final(strconv.Itoa(i), "", StatusSuccess))
	}
	mustFlush(t, p)
	for i := range workflows {
		mustSubscribe(t, h, strconv.Itoa(i), WithStatusSource(source))
	}
	testinfra.Eventually(t, "each run is checked", func() bool { return source.count() >= workflows })
}
