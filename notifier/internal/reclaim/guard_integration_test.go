//go:build integration

package reclaim_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/notifier/internal/reclaim"
)

// justFilled returns a publisher that has seen other keys take an evicting Redis of about 22 MB past memory.HoldFrom.
// The publisher cannot tell yet whether those keys are a cache, or the fresh events of another namespace.
func justFilled(t *testing.T) (*crowded, publisher) {
	c := newCrowded(t, "volatile-lru", 20)
	p := c.publisher()
	p.guard.SetReadingTime(time.Hour)
	c.fillTo(0.5)
	c.await("the first reading", func() bool {
		master := p.guard.Monitor.Master("")
		return master != nil && master.Last().Limit > 0
	})

	full := time.Now()
	c.fillTo(0.96)
	master := p.guard.Monitor.Master("")
	master.Read(t.Context())
	if at, _ := master.Filled(); at.Before(full) {
		t.Error("the wait counts from the last reading with room, which is old in an idle process")
	}
	c.awaitRound(p)
	return c, p
}

func TestPublisher_does_not_flood_an_evicting_Redis_that_has_just_filled(t *testing.T) {
	t.Parallel()
	c, p := justFilled(t)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	publishKilobytes := func(n int) {
		for i := range n {
			ev := progress(fmt.Sprint("order-", i), "a")
			ev.Data = noise(1000)
			mustPublish(t, p, ev)
		}
	}
	evicted := func() string { return c.client.InfoMap(ctx, "stats").Item("Stats", "evicted_keys") }

	publishKilobytes(50)
	must(t, p.Flush(ctx)) // ordinary traffic does not wait

	publishKilobytes(1000)
	c.await("the flood to wait", func() bool { return strings.Contains(c.log.String(), "buffering events") || evicted() != "0" })
	c.fillTo(0.5)
	must(t, p.Flush(ctx))
	if keys, drops := evicted(), testutil.ToFloat64(p.guard.Metrics().PublishDrops); keys != "0" || drops != 0 {
		t.Errorf("got %s evicted keys and %v dropped events; want none", keys, drops)
	}
}

func TestPublisher_does_not_hold_back_events_if_Redis_has_already_reached_maxmemory(t *testing.T) {
	t.Parallel()
	c, p := justFilled(t)
	master := p.guard.Monitor.Master("")
	usage := master.Last()
	master.Wrote(int(usage.Bytes(reclaim.FloodShare)))
	if !p.guard.IsFlooding(master, usage) {
		t.Fatal("a flood need not wait")
	}
	var later reclaim.Guard
	later.SetReadingTime(time.Nanosecond)
	if later.IsFlooding(master, usage) {
		t.Error("a flood still waits after other namespaces have had time to make room")
	}

	must(t, c.client.SetRange(t.Context(), "cached", usage.Bytes(1-memory.HoldFrom), "x").Err())
	must(t, c.client.Del(t.Context(), "cached").Err())
	if p.guard.AdmissionAt(master, master.Read(t.Context())).Wait {
		t.Error("a flood waits in a Redis that has been at its limit")
	}
}
