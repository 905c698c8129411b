package notifier

import (
	"strconv"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// Publishers write the index after the log, so a new workflow can be missing from the index.
func TestOverview_keeps_a_workflow_that_is_not_in_the_index_only_if_it_has_a_recent_event(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.hub.listEvery = 20 * time.Millisecond
	o := f.open(OverviewOptions{})
	old, recent := status("old", "", 0, StatusRunning), status("recent", "", 0, StatusRunning)
	old.Time = time.Now().Add(-time.Minute)
	recent.Time = time.Now().Add(time.Hour) // It stays recent however long the test takes.
	mustPublish(t, f.publisher, old, recent)
	mustFlush(t, f.publisher)
	index := f.hub.log.space.Active()
	testinfra.Eventually(t, "both workflows are in the index", func() bool {
		listed, _ := f.redis.ZMembers(index)
		return len(listed) == 2
	})
	f.waitFor(o, map[string]string{"old": "RUNNING ", "recent": "RUNNING "})

	f.redis.Del(index)
	f.waitFor(o, map[string]string{"recent": "RUNNING "})
}

// A workflow id leaves the index between the runs of an hourly job, and while a workflow sleeps for days.
func TestOverview_reports_only_new_events_when_an_unlisted_id_returns(t *testing.T) {
	t.Parallel()
	wholeRun := func(id string) []Event { return []Event{ofRun(id, begins), ofRun(id, charges), ofRun(id, succeeds)} }
	for name, test := range map[string]struct {
		bursts [][]Event
		pause  time.Duration
	}{
		"an hourly job":                           {bursts: [][]Event{wholeRun("1"), wholeRun("2"), wholeRun("3")}, pause: time.Hour},
		"a job whose log expires":                 {bursts: [][]Event{wholeRun("1"), wholeRun("2")}, pause: 48 * time.Hour},
		"a run that sleeps until its log expires": {bursts: [][]Event{{begins}, {charges, succeeds}}, pause: 48 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newOverviewTest(t)
			f.hub.listEvery = 20 * time.Millisecond
			events := make(chan Event, 100)
			o := f.open(OverviewOptions{OnEvent: func(ev Event) { events <- ev }})
			for _, burst := range test.bursts {
				f.publish("job", burst...)
				testinfra.Eventually(t, "the events have arrived", func() bool { return len(events) >= len(burst) })
				for _, want := range burst {
					if got := <-events; got.TaskKey() != want.TaskKey() || got.Status != want.Status {
						t.Fatalf("got %+v; want %+v", got, want)
					}
				}
				testinfra.Eventually(t, "the id is unlisted", func() bool {
					f.redis.Del(f.hub.log.space.Active())
					f.redis.Del(f.hub.log.space.Ended())
					return len(o.Summaries()) == 0
				})
				f.redis.FastForward(test.pause)
			}
			if len(events) > 0 {
				t.Errorf("got %+v; want no further event", <-events)
			}
		})
	}
}

func TestOverview_remembers_a_bounded_number_of_unlisted_ids_and_only_for_OnEvent(t *testing.T) {
	t.Parallel()
	var o Overview
	var w listedWorkflow
	o.rememberPosition("without OnEvent", &w)
	o.options.OnEvent = func(Event) {}
	o.rememberPosition("stream", &listedWorkflow{isStream: true})
	if len(o.unlisted) > 0 {
		t.Errorf("got %v; want no positions", o.unlisted)
	}
	for i := range maxUnlisted + 1 {
		o.rememberPosition(strconv.Itoa(i), &w)
	}
	if len(o.unlisted) > maxUnlisted {
		t.Errorf("got %d positions; want at most %d", len(o.unlisted), maxUnlisted)
	}
}
