package notifier

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// randomEntries returns statuses and progress of two tasks, in any order.
func randomEntries(random *rand.Rand, n int) []*entry {
	statuses := []Status{StatusPending, StatusWaiting, StatusPaused, StatusRunning, StatusFailed, StatusSuccess}
	entries := make([]*entry, n)
	for i := range entries {
		ev := Event{Kind: KindStatus, RunID: "run", Call: 1 + random.Int64N(2), Attempt: random.Int32N(3), Reason: strconv.Itoa(i)}
		ev.Status = statuses[random.IntN(len(statuses))]
		ev.Final = ev.Status.Terminal() && random.IntN(4) == 0
		if random.IntN(4) == 0 {
			ev.Kind = KindProgress
		}
		entries[i] = &entry{Event: ev}
	}
	return entries
}

func TestAppend_makes_the_same_snapshot_however_events_are_batched(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: mini.Start(t).Addr()})
	defer client.Close()
	space, err := keys.NewSpace("test", "")
	if err != nil {
		t.Fatal(err)
	}
	log := &eventLog{client: client, space: space, length: 100, tasks: 100, retention: time.Hour}
	snapshotAfter := func(workflowID string, entries []*entry, batchSize int) ([]redis.Z, map[string]string) {
		for some := range slices.Chunk(entries, batchSize) {
			if err := log.append(t.Context(), []*batch{{workflowID: workflowID, entries: some}})[0].err; err != nil {
				t.Fatal(err)
			}
		}
		details := client.HGetAll(t.Context(), space.Events(workflowID).Details).Val()
		delete(details, "r:run") // the run's first id, which depends on the time
		return client.ZRangeWithScores(t.Context(), space.Events(workflowID).Snapshot, 0, -1).Val(), details
	}

	random := rand.New(rand.NewPCG(1, 2))
	for round := range 40 {
		entries := randomEntries(random, 10)
		wantScores, wantDetails := snapshotAfter("single-"+strconv.Itoa(round), entries, 1)
		scores, details := snapshotAfter("batched-"+strconv.Itoa(round), entries, 5)
		if len(scores) == 0 || !slices.Equal(scores, wantScores) || !maps.Equal(details, wantDetails) {
			t.Fatalf("round %d: batches gave %v and %v; want %v and %v", round, scores, details, wantScores, wantDetails)
		}
	}
}
