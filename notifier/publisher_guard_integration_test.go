//go:build integration

package notifier

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/memory"
)

// justFilled returns a publisher that has seen other keys take an evicting Redis of about 22 MB past memory.HoldFrom.
// The publisher cannot tell yet whether those keys are a cache, or the fresh events of another namespace.
func justFilled(t *testing.T) (*crowded, *BackgroundPublisher) {
	c := newCrowded(t, "volatile-lru", 20)
	p := c.publisher()
	p.guard.readingTime = time.Hour
	c.fillTo(0.5)
	c.await("the first reading", func() bool {
		master := p.guard.monitor.Master("")
		return master != nil && master.Last().Limit > 0
	})

	full := time.Now()
	c.fillTo(0.96)
	master := p.guard.monitor.Master("")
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
	noError(t, p.Flush(ctx)) // ordinary traffic does not wait

	publishKilobytes(1000)
	c.await("the flood to wait", func() bool { return strings.Contains(c.log.String(), "buffering events") || evicted() != "0" })
	c.fillTo(0.5)
	noError(t, p.Flush(ctx))
	if keys, drops := evicted(), testutil.ToFloat64(p.tel.Metrics.PublishDrops); keys != "0" || drops != 0 {
		t.Errorf("got %s evicted keys and %v dropped events; want none", keys, drops)
	}
}

func TestPublisher_does_not_wait_for_a_real_cache(t *testing.T) {
	t.Parallel()
	c, p := justFilled(t)
	master := p.guard.monitor.Master("")
	usage := master.Last()
	master.Wrote(int(usage.Bytes(floodShare)))
	if !p.guard.isFlooding(master, usage) {
		t.Fatal("a flood need not wait")
	}
	if later := (&memoryGuard{readingTime: time.Nanosecond}); later.isFlooding(master, usage) {
		t.Error("a flood still waits after other namespaces have had time to make room")
	}

	noError(t, c.client.SetRange(t.Context(), "cached", usage.Bytes(1-memory.HoldFrom), "x").Err())
	noError(t, c.client.Del(t.Context(), "cached").Err())
	if p.guard.admissionAt(master, master.Read(t.Context())).wait {
		t.Error("a flood waits in a Redis that has been at its limit")
	}
}
