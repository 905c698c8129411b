package notifier

import (
	"context"
	"errors"
	"testing"
	"time"
)

// manualSource passes each query to the test, which sends the answer.
type manualSource chan chan Event

func (m manualSource) States(ctx context.Context, _ string) ([]Event, error) {
	reply := make(chan Event, 1)
	m <- reply
	select {
	case ev := <-reply:
		return []Event{ev}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m manualSource) nextQuery(t *testing.T) chan<- Event {
	t.Helper()
	select {
	case reply := <-m:
		return reply
	case <-time.After(testTimeout):
		t.Fatal("the source was not queried")
		return nil
	}
}

func awaitEnd(t *testing.T, s *Subscription) (runID string) {
	t.Helper()
	var w Workflow
	return applyUntil(t, s, &w, func(Event) bool { return w.Ended() }).RunID
}

func TestSubscription_delays_only_the_end_until_a_later_query_has_an_answer(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	f.publish("w", inRun(1, charges), inRun(1, succeeds))
	source := make(manualSource, 100)
	first := mustSubscribe(t, f.hub, "w", WithStatusSource(source))
	nextOf(t, first) // the task does not wait
	early := source.nextQuery(t)

	second := mustSubscribe(t, f.hub, "w", WithStatusSource(source)) // after the start of run 2
	early <- inRun(1, succeeds)
	if run := awaitEnd(t, first); run != "run-1" {
		t.Errorf("the first subscription got the end of %s", run)
	}
	source.nextQuery(t) <- inRun(2, final("w", "", StatusFailed))
	if run := awaitEnd(t, second); run != "run-2" {
		t.Errorf("the second subscription got the end of %s", run)
	}
}

func TestSubscription_gets_the_end_in_the_log_unless_Temporal_has_a_newer_run(t *testing.T) {
	t.Parallel()
	own := succeeds
	own.RunID = "own"
	for name, c := range map[string]struct {
		logged Event
		source *fakeSource
	}{
		"the source fails":              {inRun(1, succeeds), &fakeSource{err: errors.New("unavailable")}},
		"it does not know the id":       {inRun(1, succeeds), &fakeSource{}},
		"it knows only an older run":    {inRun(1, succeeds), &fakeSource{states: []Event{inRun(0, succeeds)}}},
		"it has its own run ids":        {inRun(1, succeeds), &fakeSource{states: []Event{own}}},
		"the publisher has its own ids": {own, &fakeSource{states: []Event{inRun(1, succeeds)}}},
	} {
		f := newOverviewTest(t)
		f.publish("w", c.logged)
		if run := awaitEnd(t, mustSubscribe(t, f.hub, "w", WithStatusSource(c.source))); run != c.logged.RunID {
			t.Errorf("%s: got the end of %s", name, run)
		}
	}
}
