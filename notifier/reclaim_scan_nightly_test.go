//go:build integration && nightly

package notifier

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/internal/memory"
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
			const keys = 60_000
			c := newCrowded(t, test.policy, 0)
			c.addKeys(keys)
			running, failed := c.leave(PublisherOptions{}, 10, StatusRunning), c.leave(PublisherOptions{}, 10, StatusFailed)
			succeeded := c.leave(PublisherOptions{}, 150, StatusSuccess)
			p := c.publisher()
			logs := masterLogs{log: p.guard.log, master: c.client}
			for _, id := range slices.Concat(failed, succeeded) {
				ended, err := logs.inspect(t.Context(), []string{id})
				noError(t, err)
				_, err = logs.pack(t.Context(), ended)
				noError(t, err)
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
					p.guard.monitor.Master("").Read(t.Context())
				case keys/scanCount - 5:
					hasRoom.Store(p.guard.monitor.Master("").Last().Share() < memory.HoldFrom)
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
