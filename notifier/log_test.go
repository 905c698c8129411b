package notifier

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestLog_limits_its_size(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{LogLength: 16, SnapshotTasks: 16, Retention: time.Hour})
	k := eventKeys(t, "w")

	// Many attempts of one task.
	for attempt := range int32(100) {
		for _, s := range []Status{StatusWaiting, StatusRunning, StatusFailed} {
			mustPublish(t, p, progress("w", "a"), status("w", "a", attempt, s))
			mustFlush(t, p)
		}
	}
	if fields, _ := server.HKeys(k.Details); len(fields) > 8 {
		t.Errorf("got details %q of one task after 100 attempts; want at most 8", fields)
	}

	// Many tasks, one of which never ends.
	mustPublish(t, p, status("w", "endless", 1, StatusRunning))
	for i := range 100 {
		mustPublish(t, p, status("w", fmt.Sprint(i), 1, StatusSuccess))
		mustFlush(t, p)
	}
	members, _ := server.ZMembers(k.Snapshot)
	fields, _ := server.HKeys(k.Details)
	if len(members) > 16 || len(fields) > 16+8 {
		t.Errorf("got %d tasks with %d details in the snapshot; want at most 16 with 24", len(members), len(fields))
	}
	for _, task := range []string{"endless", "99"} {
		if score, err := server.ZScore(k.Snapshot, "r/"+task); err != nil || score == 0 {
			t.Errorf("task %s is not in the snapshot", task)
		}
	}
	if entries, _ := server.List(k.Log); len(entries) != 16 {
		t.Errorf("got %d entries in the log; want 16", len(entries))
	}

	if n := len(server.Keys()); n != 6 { // one for all workflow ids
		t.Errorf("got %d keys; want 6: %q", n, server.Keys())
	}
}

func TestLog_limits_the_details_of_tasks_and_runs_without_statuses(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{SnapshotTasks: 16})
	k := eventKeys(t, "w")
	wantFields := func(after string, most int) {
		t.Helper()
		mustFlush(t, p)
		fields, _ := server.HKeys(k.Details)
		if len(fields) > most || server.HGet(k.Details, "p:r/running") == "" {
			t.Errorf("after %s: got the fields %q; want at most %d, with the progress of the running task", after, fields, most)
		}
	}

	mustPublish(t, p, status("w", "running", 1, StatusRunning), progress("w", "running"))
	for i := range 100 {
		mustPublish(t, p, progress("w", fmt.Sprint(i)))
	}
	wantFields("progress of 100 tasks", 3)

	for i := range 100 {
		server.HSet(k.Details, fmt.Sprint("p:r/", i), "{}")
	}
	mustPublish(t, p, ofRun("next", progress("w", "a")))
	wantFields("progress that an earlier release stored", 4)

	for i := range 100 {
		mustPublish(t, p, ofRun(fmt.Sprint("run ", i), progress("w", "a")))
	}
	wantFields("100 runs", 3*16)
}

// Not every event extends the time to live of the log.
func TestLog_is_kept_for_the_retention_after_its_last_event(t *testing.T) {
	t.Parallel()
	server, client := embedded(t)
	p := openPublisher(t, client, PublisherOptions{Retention: time.Hour})
	k := eventKeys(t, "w")
	publish := func(what string) {
		mustPublish(t, p, status("w", "a", 1, StatusRunning))
		mustFlush(t, p)
		for _, key := range []string{k.Seq, k.Epoch, k.Log, k.Snapshot, k.Details} {
			if ttl := server.TTL(key); ttl < time.Hour || ttl > 68*time.Minute {
				t.Errorf("%s: got %s with a TTL of %v; want 1h to 1h8m", what, key, ttl)
			}
		}
	}
	publish("the first event")
	for _, pause := range []time.Duration{time.Minute, 6 * time.Minute, 8 * time.Minute, 59 * time.Minute} {
		server.FastForward(pause)
		publish(fmt.Sprint("after ", pause))
	}
	server.FlushAll()
	publish("after a flush")
	for _, key := range []string{k.Seq, k.Epoch, k.Log, k.Snapshot, k.Details} {
		server.Del(key)
		publish("after an eviction of " + key)
	}

	server.FlushAll()
	mustPublish(t, p, progress("w", "a")) // there is no state yet
	mustFlush(t, p)
	publish("after progress alone")
}

func TestLog_publishes_events_to_plain_Redis_clients(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	plain := client.Subscribe(t.Context(), "workflow:order%3A1")
	defer plain.Close()
	if _, err := plain.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := openPublisher(t, client, PublisherOptions{})
	mustPublish(t, p, status("order:1", "a", 1, StatusRunning), status("order:1", "a", 1, StatusSuccess))
	mustFlush(t, p)
	want, err := openHub(t, client, SubscriberOptions{}).Read(t.Context(), "order:1", 0, 0)
	if err != nil || len(want) != 2 {
		t.Fatalf("got events %v, %v; want 2", want, err)
	}
	for _, want := range want {
		message, err := plain.ReceiveMessage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var got Event
		if err := json.Unmarshal([]byte(message.Payload), &got); err != nil {
			t.Fatal(err)
		}
		want.Epoch, want.Previous = "", "" // subscribers add these
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v; want %+v", got, want)
		}
	}
}

func TestLog_is_separate_for_each_namespace_and_prefix(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	for _, o := range []PublisherOptions{{}, {Namespace: "other"}, {ChannelPrefix: "other"}} {
		p := openPublisher(t, client, o)
		mustPublish(t, p, status("w", o.Namespace+"/"+o.ChannelPrefix, 1, StatusRunning))
		mustFlush(t, p)
		s := mustSubscribe(t, openHub(t, client, SubscriberOptions{Namespace: o.Namespace, ChannelPrefix: o.ChannelPrefix}), "w")
		expect(t, receive(t, s, 1), []string{o.Namespace + "/" + o.ChannelPrefix + " RUNNING"})
		s.Close()
	}
}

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
	log := &eventLog{client: client, space: space, mark: markOf(client, "n"), length: 100, tasks: 100, retention: time.Hour}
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

func TestAppend_that_arrives_after_later_ones_changes_no_state(t *testing.T) {
	t.Parallel()
	_, client := embedded(t)
	space, err := keys.NewSpace("", "")
	if err != nil {
		t.Fatal(err)
	}
	// The log keeps only the late copies.
	log := &eventLog{client: client, space: space, mark: markOf(client, space.Namespace()), length: 2, tasks: 100, retention: time.Hour}
	batchOf := func(number int64, reason string, s Status) []*batch {
		b := &batch{workflowID: "w"}
		for i, ev := range []Event{status("w", "a", 1, s), progress("w", "a")} {
			ev.Reason, ev.Time = reason, time.Now()
			b.entries = append(b.entries, &entry{Event: ev, Source: "worker", Number: number + int64(i)})
		}
		return []*batch{b}
	}
	old := batchOf(1, "old", StatusWaiting)
	for _, b := range [][]*batch{old, batchOf(3, "new", StatusRunning), old} {
		if err := log.append(t.Context(), b)[0].err; err != nil {
			t.Fatal(err)
		}
	}

	states, err := openHub(t, client, SubscriberOptions{}).States(t.Context(), "w")
	if err != nil || len(states) != 2 || states[0].Reason != "new" || states[1].Reason != "new" {
		t.Errorf("got %+v, %v; want the new status and progress", states, err)
	}
}
