package notifier

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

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
}

func TestStream_leaves_the_index_with_the_workflows_of_its_time(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	log := f.hub.log
	due := time.Now().Add(streamsAhead - endedFor)
	testinfra.Must(t, log.client.ZAdd(t.Context(), log.space.Ended(),
		listedAt(due, "old stream"),
		listedAt(due.Add(time.Minute), "new stream"),
		listedAt(time.Now().Add(30*time.Minute), "fast clock"),
	).Err())

	f.publish("w", begins, succeeds)

	expect(t, log.client.ZRange(t.Context(), log.space.Ended(), 0, -1).Val(), []string{"w", "fast clock", "new stream"})
}

func TestStreams_leave_room_for_workflows_in_what_subscribers_read(t *testing.T) {
	t.Parallel()
	log := newOverviewTest(t).hub.log
	var members []redis.Z
	now := time.Now()
	for i := range maxWorkflows {
		at := now.Add(-time.Duration(i+1) * time.Millisecond)
		members = append(members, listedAt(at, "w"+strconv.Itoa(i)), listedAt(at.Add(streamsAhead), "s"+strconv.Itoa(i)))
	}
	testinfra.Must(t, log.client.ZAdd(t.Context(), log.space.Ended(), members...).Err())

	testinfra.Must(t, log.listStreams(t.Context(), []string{"newest"}))

	ids, err := log.client.ZRangeArgs(t.Context(), log.streamsAndEnded(now.Add(-time.Minute))).Result()
	testinfra.Must(t, err)
	const readByOlderReleases = 10_000
	expect(t, []string{ids[0], ids[readByOlderReleases-1], ids[len(ids)-1]}, []string{"newest", "w999", "w9999"})
}

func TestStream_is_listed_again_only_when_that_is_due(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newIndexWriter(&BackgroundPublisher{options: PublisherOptions{Buffer: 1}})
		w.running = true // so that the listings stay
		var listings int
		for second := range 150 {
			w.note(&batch{workflowID: "reply"}, appended{isStream: true, begun: second == 10}) // Redis has lost its data then
			listings += len(w.take())
			<-time.After(time.Second)
		}
		if listings != 4 {
			t.Errorf("got %d listings; want one for each minute, and one for the new log", listings)
		}
	})
}
