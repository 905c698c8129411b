package notifier

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The host of the first run has a fast clock.
//
// Promise: The newest run is the one that began last in Redis
func TestEarlierRun_follows_the_log_and_not_the_clocks(t *testing.T) {
	t.Parallel()
	of := func(run string, ev Event) Event {
		ev.RunID = run
		if run == "1" {
			ev.Time = time.Now().Add(3 * time.Minute)
		}
		return ev
	}
	long := make([]Event, 40) // longer than the log
	for i := range long {
		long[i] = of("2", progress("w", "a"))
	}
	for name, events := range map[string][]Event{
		"another run": {
			of("1", final("w", "", StatusSuccess)),
			of("2", status("w", "", 0, StatusPending)),
		},
		"its end came late": {
			of("1", status("w", "", 0, StatusRunning)),
			of("2", status("w", "", 0, StatusPending)),
			of("1", final("w", "", StatusSuccess)),
		},
		"a task goes on": slices.Concat(
			[]Event{of("1", status("w", "a", 1, StatusRunning)), of("2", status("w", "", 0, StatusRunning))},
			long,
			[]Event{of("1", status("w", "a", 1, StatusSuccess))},
		),
		"a reset publishes a task": {
			of("1", status("w", "", 0, StatusRunning)),
			of("1", final("w", "", StatusFailed)),
			of("2", status("w", "a", 1, StatusRunning)),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, client := embedded(t)
			p := openPublisher(t, client, PublisherOptions{LogLength: 16})
			h := openHub(t, client, SubscriberOptions{})
			live := mustSubscribe(t, h, "w")
			for _, ev := range events {
				mustPublish(t, p, ev)
				mustFlush(t, p)
			}
			check := func(what string, ev Event) {
				t.Helper()
				if ev.EarlierRun != (ev.RunID == "1") {
					t.Errorf("%s: got EarlierRun: %v for %s of run %s", what, ev.EarlierRun, ev.Status, ev.RunID)
				}
			}
			begun := false
			for range events {
				ev := nextOf(t, live)
				if ev.RunID == "2" {
					begun = true
				}
				if begun { // else the other run may or may not be known
					check("live", ev)
				}
			}
			compare := func(what string) {
				t.Helper()
				states, err := h.States(t.Context(), "w")
				if err != nil || len(states) < 2 {
					t.Fatalf("%s: got the states %v, %v", what, states, err)
				}
				snapshot, replay := mustSubscribe(t, h, "w"), mustSubscribe(t, h, "w", FromStart())
				for _, ev := range states {
					check(what+", States", ev)
					check(what+", snapshot", nextOf(t, snapshot))
				}
				for range min(len(events), 16) {
					check(what+", replay", nextOf(t, replay))
				}
			}
			compare("the snapshot")
			if len(events) > 16 {
				return
			}
			k := eventKeys(t, "w")
			for field := range client.HGetAll(t.Context(), k.Details).Val() {
				if strings.HasPrefix(field, runField) {
					client.HDel(t.Context(), k.Details, field)
				}
			}
			compare("without the fields that earlier versions do not write")
		})
	}
}
