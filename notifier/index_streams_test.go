package notifier

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"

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
	f.publish("running", begins)
	for i := range 20 {
		testinfra.Must(t, appendToken(t.Context(), f.publisher, strconv.Itoa(i)))
	}
	mustFlush(t, f.publisher)
	f.publish("0", Event{Status: StatusRunning, RunID: "run", TaskID: "task"})

	recent, err := f.hub.Recent(t.Context(), 3)
	testinfra.Must(t, err)
	expect(t, recent, []string{"0", "running", "packed", "b", "a"})
	indexed, err := f.open(OverviewOptions{}).readIndex()
	testinfra.Must(t, err)
	expect(t, slices.Sorted(maps.Keys(indexed)), []string{"0", "a", "b", "packed", "running"})
}

func TestStream_renews_its_own_score_but_replaces_none_of_a_workflow(t *testing.T) {
	t.Parallel()
	f := newOverviewTest(t)
	log := f.hub.log
	log.retention = 24 * time.Hour
	list := func(id string, score float64) { _, _ = f.redis.ZAdd(log.space.Active(), score, id) }
	anHourAgo := float64(time.Now().Add(-time.Hour).UnixMilli())
	list("long", anHourAgo)
	list("stream", anHourAgo-0.5)
	f.redis.Server().SetPreHook(func(_ *server.Peer, command string, _ ...string) bool {
		if command == "ZADD" {
			list("meanwhile", float64(time.Now().UnixMilli()))
		}
		return false
	})

	testinfra.Must(t, log.listStreams(t.Context(), []string{"long", "stream", "meanwhile"}))

	recent, err := f.hub.Recent(t.Context(), 3)
	testinfra.Must(t, err)
	expect(t, recent, []string{"meanwhile", "long"})
	expect(t, log.client.ZRange(t.Context(), log.space.Active(), 0, -1).Val(), []string{"long", "stream", "meanwhile"})
}

func TestStream_is_in_the_active_index_for_older_releases_even_with_a_short_retention(t *testing.T) {
	t.Parallel()
	log := newOverviewTest(t).hub.log
	log.retention = 5 * time.Minute

	testinfra.Must(t, log.writeIndex(t.Context(), map[string]listing{"reply": {isStream: true}}))

	expect(t, log.client.ZRange(t.Context(), log.space.Active(), 0, -1).Val(), []string{"reply"})
}

func TestStream_is_not_listed_again_for_each_event(t *testing.T) {
	t.Parallel()
	if got := listingOf(&batch{entries: []*entry{{}}}, appended{isStream: true}); got != (listing{}) {
		t.Errorf("got %+v; want no change of the index", got)
	}
}
