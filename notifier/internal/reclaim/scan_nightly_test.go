//go:build integration && nightly

package reclaim_test

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/notifier"
)

func TestReclaim_makes_room_before_a_long_scan_ends(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		policy  string
		atStart float64
	}{
		"full at the start":     {policy: "noeviction", atStart: 0.96},
		"fills during the scan": {policy: "noeviction", atStart: 0.8},
		"evicting":              {policy: "volatile-lru", atStart: 0.96},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const keys, keysPerScan = 60_000, 1000
			c := newCrowded(t, test.policy, 0)
			c.addKeys(keys)
			running, failed := c.leave(notifier.PublisherOptions{}, 10, notifier.StatusRunning), c.leave(notifier.PublisherOptions{}, 10, notifier.StatusFailed)
			succeeded := c.leave(notifier.PublisherOptions{}, 150, notifier.StatusSuccess)
			p := c.publisher()
			logs := p.guard.LogsOn(c.client)
			for _, id := range slices.Concat(failed, succeeded) {
				ended, err := logs.Inspect(t.Context(), []string{id})
				must(t, err)
				_, err = logs.Pack(t.Context(), ended)
				must(t, err)
			}

			var scans atomic.Int32
			var hasRoom atomic.Bool
			c.client.AddHook(onCommand(func(name string) {
				if name != "scan" {
					return
				}
				switch scans.Add(1) {
				case 2:
					c.fillTo(0.96)
					p.guard.Monitor.Master("").Read(t.Context())
				case keys/keysPerScan - 5:
					hasRoom.Store(p.guard.Monitor.Master("").Last().Share() < memory.HoldFrom)
				}
			}))
			c.fillTo(test.atStart)
			c.awaitRound(p)
			if !hasRoom.Load() {
				t.Error("new events still wait near the end of the first scan")
			}
			c.wantFates(failed, "packed")
			c.wantFates(running, "whole")
		})
	}
}
