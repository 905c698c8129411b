package notifier

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestStream_takes_no_place_of_a_workflow_in_lists(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	for _, id := range []string{"a", "b", "packed"} {
		f.publish(id, begins, succeeds)
	}
	f.redis.Del(f.hub.log.space.Events("packed").Snapshot)
	testinfra.Must(t, appendToken(t.Context(), f.publisher, "packed"))
	for i := range 20 {
		testinfra.Must(t, appendToken(t.Context(), f.publisher, strconv.Itoa(i)))
	}
	mustFlush(t, f.publisher)
	f.publish("0", Event{Status: StatusRunning, RunID: "run", TaskID: "task"}) // the stream's score is no end of this run

	recent, err := f.hub.Recent(t.Context(), 2)
	testinfra.Must(t, err)
	expect(t, recent, []string{"0", "packed", "b"})
	indexed, err := f.open(OverviewOptions{}).readIndex()
	testinfra.Must(t, err)
	expect(t, slices.Sorted(maps.Keys(indexed)), []string{"0", "a", "b", "packed"})
	if _, streams, _ := f.hub.recent(t.Context(), time.Now(), 3); len(streams) != 3 {
		t.Errorf("got the streams %q; want as many as the limit", streams)
	}
}

func TestStream_is_listed_again_only_when_that_is_due(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newIndexWriter(&BackgroundPublisher{options: PublisherOptions{Buffer: 1}})
		w.running = true // so that the listings stay
		var score float64
		var listings int
		for second := range 150 {
			w.note(&batch{workflowID: "reply"}, appended{isStream: true, begun: second == 10}) // Redis has lost its data then
			if len(w.take()) > 0 {
				score = listedStream("reply").Score
				listings++
			}
			if score < float64(time.Now().UnixMilli()) {
				t.Fatalf("after %d s, a new subscriber would not find the stream", second)
			}
			<-time.After(time.Second)
		}
		if listings != 4 {
			t.Errorf("got %d listings; want one for each minute, and one for the new log", listings)
		}
	})
}
