//go:build integration

package notifier

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// justFilled returns a publisher that has seen other keys take an evicting Redis of about 22 MB past memory.HoldFrom.
// The publisher cannot tell yet whether those keys are a cache, or the fresh events of another namespace.
func justFilled(t *testing.T, readingTime time.Duration) (*crowded, *BackgroundPublisher) {
	c := newCrowded(t, "volatile-lru", 20)
	p := c.publisher()
	p.guard.readingTime = readingTime
	c.fillTo(0.5)
	c.await("the first reading", func() bool {
		master := p.guard.monitor.Master("")
		return master != nil && master.Last().Limit > 0
	})
	c.fillTo(0.96)
	p.guard.monitor.Master("").Read(t.Context())
	c.awaitRound(p)
	return c, p
}

// publishKilobytes publishes events of 1 KB, each for its own workflow.
func publishKilobytes(t *testing.T, p *BackgroundPublisher, n int) {
	for i := range n {
		ev := progress(fmt.Sprint("order-", i), "a")
		ev.Data = noise(1000)
		mustPublish(t, p, ev)
	}
}

func TestPublisher_does_not_flood_an_evicting_Redis_that_has_just_filled(t *testing.T) {
	t.Parallel()
	c, p := justFilled(t, time.Hour)
	publishKilobytes(t, p, 50)
	noError(t, p.Flush(t.Context())) // ordinary traffic does not wait

	publishKilobytes(t, p, 1000)
	evicted := func() string { return c.client.InfoMap(t.Context(), "stats").Item("Stats", "evicted_keys") }
	c.await("the flood to wait", func() bool { return strings.Contains(c.log.String(), "buffering events") || evicted() != "0" })
	c.fillTo(0.5)
	noError(t, p.Flush(t.Context()))
	if keys := evicted(); keys != "0" {
		t.Errorf("Redis has evicted %s keys; want none", keys)
	}
}

func TestPublisher_stops_waiting_for_an_evicting_Redis_that_stays_full(t *testing.T) {
	t.Parallel()
	_, p := justFilled(t, 200*time.Millisecond)
	publishKilobytes(t, p, 400)
	noError(t, p.Flush(t.Context()))
}
