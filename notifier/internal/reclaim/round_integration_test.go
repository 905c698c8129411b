//go:build integration

package reclaim_test

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/streamlog"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// runsOf returns the runs of which a workflow id has statuses.
func runsOf(t *testing.T, hub *notifier.Hub, id string) (runs []string) {
	states, err := hub.States(t.Context(), id)
	must(t, err)
	for _, ev := range states {
		runs = append(runs, ev.RunID)
	}
	slices.Sort(runs)
	return slices.Compact(runs)
}

func TestReclaim_drops_earlier_runs_after_packing_and_before_any_log(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		share float64
		runs  int
	}{
		"packing is enough": {share: 0.72, runs: 20},
		"nearly full":       {share: 0.97, runs: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCrowded(t, "noeviction", 4)
			p := openPublisher(t, c.client, notifier.PublisherOptions{LogLength: 16})
			for i := range 20 * 20 {
				ev := final("account", strconv.Itoa(i), notifier.StatusSuccess)
				ev.RunID, ev.Data, ev.Time = strconv.Itoa(i/20), noise(2500), c.clock
				mustPublish(t, p, ev)
			}
			must(t, p.Close(t.Context()))
			ended := c.leave(notifier.PublisherOptions{}, 50, notifier.StatusSuccess)
			c.fillTo(test.share)
			c.awaitRound(c.publisher())
			c.wantFates(ended[:5], "packed")
			if runs := runsOf(t, c.hub, "account"); len(runs) != test.runs || !slices.Contains(runs, "19") {
				t.Errorf("got the runs %v; want the %d newest", runs, test.runs)
			}
		})
	}
}

func TestReclaim_leaves_a_small_namespace_its_events_until_new_ones_wait(t *testing.T) {
	t.Parallel()
	c := newCrowded(t, "noeviction", 20)
	running, failed := c.leave(notifier.PublisherOptions{}, 3, notifier.StatusRunning), c.leave(notifier.PublisherOptions{}, 2, notifier.StatusFailed)
	succeeded := c.leave(notifier.PublisherOptions{}, 40, notifier.StatusSuccess)
	c.fillTo(0.96) // packing frees about 3 %
	p := c.publisher()
	c.awaitRound(p)
	c.wantFates(succeeded, "deleted", "packed")
	c.wantFates(failed, "packed")
	c.wantFates(running, "whole")
	lost := func(state string) float64 {
		return testutil.ToFloat64(p.guard.Metrics().LogsLost.WithLabelValues(state))
	}
	if n := lost(telemetry.LogOfFailed) + lost(telemetry.LogOfRunning); n != 0 {
		t.Errorf("%v successes count as lost logs; want none", n)
	}

	c.fillTo(0.99)
	p.guard.Monitor.Master("").Read(t.Context())
	c.await("the deletion", func() bool { return lost(telemetry.LogOfFailed) == 2 && lost(telemetry.LogOfRunning) == 3 })
	c.wantFates(running, "deleted")
}

func TestReclaim_shortens_streams_that_still_grow_before_events_have_to_wait(t *testing.T) {
	t.Parallel()
	c := newCrowded(t, "noeviction", 4)
	running := c.leave(notifier.PublisherOptions{}, 2, notifier.StatusRunning)
	data, err := json.Marshal(streamlog.Data{Type: "llm_chunk", Data: noise(10_000)})
	must(t, err)
	writer := openPublisher(t, c.client, notifier.PublisherOptions{})
	for range 200 {
		mustPublish(t, writer, notifier.Event{Kind: notifier.KindProgress, WorkflowID: "reply", Data: data, Time: time.Now().Add(5 * time.Minute)})
	}
	must(t, writer.Close(t.Context()))
	must(t, c.client.ScriptFlush(t.Context()).Err()) // Redis 8 counts the garbage of scripts, which is 8 % of the memory here
	c.fillTo(0.93)
	p := c.publisher()
	p.guard.SetReadingTime(10 * time.Minute)
	c.awaitRound(p)
	c.wantFates([]string{"reply"}, "shortened")
	c.wantFates(running, "whole")
}

// onCommand returns a hook that reports the name of each command outside pipelines.
func onCommand(report func(name string)) redistest.OnCommand {
	return func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
		report(cmd.Name())
		return send(ctx, cmd)
	}
}

func TestReclaim_waits_for_the_end_of_a_spike(t *testing.T) {
	t.Parallel()
	c := newCrowded(t, "noeviction", 1)
	c.addKeys(25_000)
	ids := slices.Concat(c.leave(notifier.PublisherOptions{}, 5, notifier.StatusRunning), c.leave(notifier.PublisherOptions{}, 10, notifier.StatusSuccess))
	c.fillTo(0.5)
	p := c.publisher()
	p.guard.SetMaxSpike(time.Hour)
	var readings atomic.Int32
	c.client.AddHook(onCommand(func(name string) {
		if name == "info" {
			readings.Add(1)
		}
	}))
	must(t, c.client.SetRange(t.Context(), "spike", 20<<20, "x").Err())
	p.guard.Monitor.Start()
	c.await("several readings", func() bool { return readings.Load() > 5 })
	must(t, c.client.Del(t.Context(), "spike").Err())
	if result := c.awaitRound(p); result.StaysFull {
		t.Error("the next spike would get no time")
	}
	c.wantFates(ids, "whole")
}
