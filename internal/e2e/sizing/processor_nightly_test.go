//go:build integration && nightly

package sizing

import (
	"context"
	"strconv"
	"testing"
	"time"
	"uuid"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/notifier"
)

// It publishes copies of a real workflow's events, and logs the processor time of Redis for the manual.
func TestFullRedis_keeps_as_many_workflows_as_the_manual_says(t *testing.T) {
	const limit, packedBytes = 40_000_000, 2400 // with the index, and the tables of Redis
	m := newMeter(t)
	hub, err := m.plugin.Subscriber(t.Context())
	must(t, err)
	events, err := hub.Read(t.Context(), m.runOrder(order{Activities: 10}), 0, 0)
	must(t, err)

	t.Logf("each event in a round trip of its own: %v for a workflow", m.publishCopies(events, 200, 1))
	inBulk := m.publishCopies(events, 1000, len(events))
	must(t, m.redis.ConfigSet(t.Context(), "maxmemory", strconv.Itoa(limit)).Err())
	m.readLimit()
	m.publishCopies(events, limit/packedBytes, len(events))
	t.Logf("packing and deleting: %v for a workflow", m.publishCopies(events, 4000, len(events))-inBulk)

	kept := len(m.redis.Keys(t.Context(), "*:seq").Val())
	t.Logf("%d MB keep %d workflows", limit/1_000_000, kept)
	if want := limit * 3 / 4 / packedBytes; kept < want {
		t.Errorf("want at least %d", want)
	}
}

// readLimit makes the worker read a limit that was set just now.
func (m *meter) readLimit() {
	publisher, err := m.plugin.Publisher(m.Context())
	must(m.T, err)
	private.Of(publisher).Memory.Fullest().Read(m.Context())
}

// publishCopies publishes the events of a workflow under new ids, and returns Redis' processor time for one copy.
func (m *meter) publishCopies(events []notifier.Event, copies, eventsPerTrip int) time.Duration {
	ctx, cancel := context.WithTimeout(m.Context(), 20*time.Minute)
	defer cancel()
	publisher, err := m.plugin.Publisher(ctx)
	must(m.T, err)
	before := m.processorTime()
	for range copies {
		id, run := uuid.New().String(), uuid.New().String()
		shift := time.Since(events[len(events)-1].Time)
		for i, ev := range events {
			ev.WorkflowID, ev.RunID, ev.Previous, ev.Time = id, run, "", ev.Time.Add(shift)
			must(m.T, publisher.Publish(ev))
			if (i+1)%eventsPerTrip == 0 {
				must(m.T, publisher.Flush(ctx))
			}
		}
	}
	return (m.processorTime() - before) / time.Duration(copies)
}

func (m *meter) processorTime() time.Duration {
	return time.Duration(loadOf(m.T, m.redis).processorSeconds * float64(time.Second))
}
