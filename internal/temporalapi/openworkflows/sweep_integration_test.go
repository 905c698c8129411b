//go:build integration

package openworkflows

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/mockvisibility"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestMain(m *testing.M) { leak.Main(m) }

var must = testinfra.Must

// fleet is a Redis namespace and a Temporal server. Its processes sweep only when a test calls check.
type fleet struct {
	t        *testing.T
	redis    redis.UniversalClient
	space    keys.Space
	temporal *mockvisibility.Server
}

func newFleet(t *testing.T, client redis.UniversalClient) *fleet {
	t.Helper()
	space, err := keys.NewSpace(uuid.New().String(), "")
	must(t, err)
	temporal, err := mockvisibility.Start(t.Context())
	must(t, err)
	t.Cleanup(temporal.Stop)
	return &fleet{t: t, redis: client, space: space, temporal: temporal}
}

type process struct {
	*Keeper
	fleet *fleet
	turns *turns
	turn  turn
	state scopeState
	log   telemetrytest.Log
}

func (f *fleet) start(change func(*Options), queues ...string) *process {
	t, p := f.t, &process{fleet: f}
	t.Helper()
	registry, logger := prometheus.NewRegistry(), slog.New(slog.NewTextHandler(&p.log, nil))
	store, err := redisstate.NewStore(f.redis, redisstate.Options{Namespace: f.space.Namespace(), Registerer: registry})
	must(t, err)
	publisher, err := notifier.NewPublisher(f.redis, notifier.PublisherOptions{Namespace: f.space.Namespace(), Registerer: registry, Logger: logger})
	must(t, err)
	tel, err := telemetry.New(telemetry.Config{Registerer: registry})
	must(t, err)
	conn, err := grpc.NewClient(f.temporal.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	o := Options{
		Redis: f.redis, Space: f.space, Store: store, Publisher: publisher, Clients: new(Clients), Logger: logger, Age: tel.Metrics.SweepAge,
		PayloadTTL: 90 * 24 * time.Hour, Queues: func() []string { return queues },
	}
	if change != nil {
		change(&o)
	}
	p.Keeper = Start(o)
	p.stop() // the sweeps in the background
	t.Cleanup(func() {
		p.Stop()
		p.Wait()
		_, _, _ = publisher.Close(context.Background()), store.Close(), conn.Close()
	})
	p.turns = &turns{job: p.jobs()[0], keeper: p.Keeper}
	p.turn = turn{job: p.turns.job, temporal: workflowservice.NewWorkflowServiceClient(conn), keys: p.turns.keysOf(scope{server: conn.Target()})}
	return p
}

func (p *process) check() { p.turns.check(p.fleet.t.Context(), p.turn, &p.state) }

// passTime makes the last sweep this old, and lets its turn expire.
func (p *process) passTime(age time.Duration) {
	t := p.fleet.t
	must(t, p.Client.Set(t.Context(), p.turn.keys.Swept, "", p.turn.remembered()-age).Err())
	must(t, p.Client.Del(t.Context(), p.turn.keys.Turn).Err())
}

func (p *process) sweep() {
	p.passTime(p.turn.interval)
	p.check()
}

func (p *process) hasSwept() bool { return time.Since(p.state.sweptAt) < time.Hour }

// open returns runs of a task queue that each have a config, and a session, with ten minutes left.
func (p *process) open(queue string, n int) (runs []mockvisibility.Run) {
	t := p.fleet.t
	entries := make([]redisstate.Entry, n)
	for i := range entries {
		id := fmt.Sprint(queue, i)
		entries[i] = redisstate.Entry{ID: id, Workflow: id, Value: i}
		runs = append(runs, mockvisibility.Run{WorkflowID: id, RunID: "1", TaskQueue: queue, Started: time.Now().Add(-time.Hour)})
	}
	_, err := p.options.Store.Set(t.Context(), entries...)
	must(t, err)
	_, err = p.Client.Pipelined(t.Context(), func(pipe redis.Pipeliner) error {
		for _, run := range runs {
			pipe.Expire(t.Context(), p.Space.Config(run.WorkflowID), 10*time.Minute)
			pipe.Set(t.Context(), p.Space.Session(redisstate.ExecutionID(run.WorkflowID, run.RunID)), "", 10*time.Minute)
		}
		return nil
	})
	must(t, err)
	return runs
}

func (p *process) wantKept(want bool, runs ...mockvisibility.Run) {
	t := p.fleet.t
	t.Helper()
	for _, run := range runs {
		for _, key := range []string{p.Space.Config(run.WorkflowID), p.Space.Session(redisstate.ExecutionID(run.WorkflowID, run.RunID))} {
			if left := p.Client.PTTL(t.Context(), key).Val(); (left > time.Hour) != want || left > 24*time.Hour {
				t.Fatalf("%s has %v left; want it extended: %t", key, left, want)
			}
		}
	}
}

func (p *process) wantListed(want ...string) {
	t := p.fleet.t
	t.Helper()
	must(t, p.options.Publisher.Flush(t.Context()))
	got := p.Client.ZRange(t.Context(), p.Space.Active(), 0, -1).Val()
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the list has %q; want %q", got, want)
	}
}

func TestSweep_extends_the_running_and_paused_runs_of_all_pages(t *testing.T) {
	t.Parallel()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{redistest.SharedCluster(t).Nodes()[0].Addr()}})
	t.Cleanup(func() { _ = cluster.Close() })
	f := newFleet(t, cluster)
	p := f.start(nil)
	running, paused, closed := p.open("running", pageSize+1), p.open("paused", 1), p.open("closed", 1)
	f.temporal.SetRuns(running, paused)
	p.sweep()
	p.wantKept(true, running[0], running[pageSize-1], running[pageSize], paused[0])
	p.wantKept(false, closed...)
	if got := f.temporal.Requests.Load(); got != 3 || !p.hasSwept() {
		t.Errorf("got %d requests; want a complete sweep with 3; %s", got, p.log.String())
	}
}

func TestSweep_runs_once_in_an_interval_for_the_whole_fleet(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	first, second := f.start(nil), f.start(nil)
	wantListings := func(when string, want int64) {
		t.Helper()
		first.check()
		second.check()
		if got := f.temporal.Listings.Load(); got != want {
			t.Errorf("%s: got %d sweeps; want %d", when, got, want)
		}
	}
	first.passTime(5 * time.Hour)
	wantListings("before the end of the interval", 0)
	first.passTime(6 * time.Hour)
	must(t, f.redis.Set(t.Context(), first.turn.keys.Turn, "", time.Hour).Err())
	wantListings("during another process's turn", 0)
	first.passTime(6 * time.Hour)
	wantListings("after the interval", 1)
	if !second.hasSwept() {
		t.Error("a process does not know of the other's sweep")
	}

	for name, change := range map[string]func(*Options){
		"FixedTTL":   func(o *Options) { o.FixedTTL = true },
		"PayloadTTL": func(o *Options) { o.PayloadTTL++ },
		"WorkflowID": func(o *Options) { o.WorkflowID = strings.ToUpper },
	} {
		if f.start(change).turn.keys == first.turn.keys {
			t.Errorf("a process with another %s leaves its sweep to the others", name)
		}
	}
}

func TestSweep_that_Temporal_denies_is_left_to_the_other_processes(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	denied, allowed := f.start(nil), f.start(nil)
	runs := denied.open("a", 1)
	f.temporal.SetRuns(runs, nil)
	f.temporal.Reject(func(string) error { return status.Error(codes.PermissionDenied, "unauthorized") })
	denied.sweep()
	denied.sweep()
	if got := f.temporal.Requests.Load(); got != 1 || denied.hasSwept() || !strings.Contains(denied.log.String(), "has to list workflows") {
		t.Errorf("got %d requests and the log %q; want one request, a warning, and no complete sweep", got, denied.log.String())
	}

	isBusy := true
	f.temporal.Reject(func(query string) error {
		switch {
		case isBusy:
			isBusy = false
			return status.Error(codes.ResourceExhausted, "rate limit")
		case query == pausedQuery:
			return status.Error(codes.InvalidArgument, "an old server does not know this status")
		}
		return nil
	})
	allowed.check()
	allowed.wantKept(true, runs...)
	if !allowed.hasSwept() {
		t.Errorf("the sweep is not complete: %s", allowed.log.String())
	}
}

func TestSweep_continues_after_a_damaged_record_and_a_panic_of_the_program(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	p := f.start(func(o *Options) { o.WorkflowID = func(id string) string { return id[:4] } }, "a")
	runs := p.open("a", runsPerTrip+1)
	f.temporal.SetRuns(runs, nil)
	must(t, f.redis.Set(t.Context(), f.space.Uses(runs[0].WorkflowID), "text", time.Hour).Err())
	p.sweep()
	p.wantKept(true, runs[1:]...)
	p.wantListed("a100")
	if p.hasSwept() {
		t.Error("a sweep with an error counts as complete")
	}
	if pause := f.redis.PTTL(t.Context(), p.turn.keys.Turn).Val(); pause < 30*time.Minute {
		t.Errorf("another process may repeat the sweep in %v", pause)
	}
}

func TestSweep_relists_the_runs_of_the_task_queues_that_have_the_plugin(t *testing.T) {
	t.Parallel()
	const odd = `o"\'`
	f := newFleet(t, redistest.Shared(t).Client(t))
	sweeper, other := f.start(nil, "a"), f.start(nil, odd)
	runs := slices.Concat(sweeper.open("a", 2), sweeper.open(odd, 1), sweeper.open("foreign", 1))
	runs[1].Started = time.Now().Add(time.Hour) // its own events may be on their way
	f.temporal.SetRuns(runs, nil)
	sweeper.sweep()
	sweeper.wantListed("a0")

	for range 3 {
		must(t, f.redis.Del(t.Context(), sweeper.turn.keys.Turn).Err())
		sweeper.check()
		other.wantsRelisting(t.Context(), other.turn)
	}
	sweeper.wantListed("a0", odd+"0")
	if got := f.temporal.Listings.Load(); got != 2 {
		t.Errorf("got %d sweeps; want one more for the claimed queue", got)
	}
}

func TestSweep_publishes_the_status_of_a_run_that_has_only_events_of_tasks(t *testing.T) {
	t.Parallel()
	ofTask := notifier.Event{RunID: "1", Call: 1, Status: notifier.StatusRunning}
	for name, c := range map[string]struct {
		events []notifier.Event
		ended  bool   // the index has its end
		denied string // a command
		want   int    // events from two sweeps
	}{
		"only a task":                {events: []notifier.Event{ofTask}, want: 1},
		"a status of an earlier run": {events: []notifier.Event{{RunID: "0", Status: notifier.StatusRunning}, ofTask}, want: 1},
		"a status of its own":        {events: []notifier.Event{{RunID: "1", Status: notifier.StatusPending}, ofTask}},
		"a status without a run id":  {events: []notifier.Event{{Status: notifier.StatusWaiting}, ofTask}},
		"a run that has not begun":   {events: []notifier.Event{{RunID: "0", Status: notifier.StatusRunning}}},
		"an end in the index":        {events: []notifier.Event{ofTask}, ended: true},
		"without HGET":               {events: []notifier.Event{ofTask}, denied: "-hget"},
		"without ZMSCORE":            {events: []notifier.Event{ofTask}, denied: "-zmscore"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithUser("worker", strings.Fields("on >secret ~* &* +@all "+c.denied)...))
			client := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "worker", Password: "secret"})
			t.Cleanup(func() { _ = client.Close() })
			f := newFleet(t, client)
			p := f.start(nil, "a")
			runs := p.open("a", 1)
			runs[0].Delay = 24 * time.Hour // as for a daily run after a reset
			f.temporal.SetRuns(runs, nil)
			for _, ev := range c.events {
				ev.WorkflowID = "a0"
				must(t, p.options.Publisher.Publish(ev))
			}
			p.wantListed("a0")
			if c.ended {
				must(t, client.ZAdd(t.Context(), f.space.Ended(), redis.Z{Score: float64(time.Now().UnixMilli()), Member: "a0"}).Err())
			}

			p.sweep()
			p.sweep()
			published := client.LRange(t.Context(), f.space.Events("a0").Log, int64(len(c.events)), -1).Val()
			if len(published) != c.want || !p.hasSwept() {
				t.Errorf("the sweeps have published %q; want %d events, and complete sweeps; %s", published, c.want, p.log.String())
			}
			for _, body := range published {
				var ev notifier.Event
				must(t, json.Unmarshal([]byte(body), &ev))
				if ev.Status != notifier.StatusRunning || !ev.Started.Equal(runs[0].Started) {
					t.Errorf("got %s; want RUNNING since %v", body, runs[0].Started)
				}
			}
		})
	}
}

func TestSweep_keeps_events_and_their_place_in_the_list(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redistest.Shared(t).Client(t))
	p := f.start(nil)
	runs := p.open("a", 3)
	f.temporal.SetRuns(runs, nil)
	for i, status := range []notifier.Status{notifier.StatusRunning, notifier.StatusRunning, notifier.StatusSuccess} {
		must(t, p.options.Publisher.Publish(notifier.Event{WorkflowID: runs[i].WorkflowID, RunID: "1", Status: status, Final: status.Terminal()}))
	}
	p.wantListed("a0", "a1")
	for _, key := range f.space.Events("a0").All() {
		must(t, f.redis.Expire(t.Context(), key, 10*time.Minute).Err())
	}
	must(t, f.redis.ZAdd(t.Context(), f.space.Active(), redis.Z{Score: 1, Member: "a0"}).Err())
	must(t, f.redis.ZRem(t.Context(), f.space.Active(), "a1").Err())

	p.sweep()
	p.wantListed("a0", "a1") // Temporal's list is behind for a2
	for _, key := range f.space.Events("a0").All() {
		if left := f.redis.PTTL(t.Context(), key).Val(); left < 24*time.Hour {
			t.Errorf("%s has %v left", key, left)
		}
	}
}

// The rule is that of saver in docs/acl.md, with the commands that a worker needs in any case.
func TestSweep_and_saves_need_no_further_commands(t *testing.T) {
	t.Parallel()
	const rules = "on >secret ~* &* -@all +ping +get +getrange +set +pexpire +pttl +exists +del +zadd +zrem +zrangebyscore +zremrangebyscore +multi +exec"
	server := redistest.Start(t, redistest.WithUser("worker", strings.Fields(rules+" +expire")...))
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "worker", Password: "secret"})
	t.Cleanup(func() { _ = client.Close() })
	f := newFleet(t, client)
	p := f.start(nil)
	p.open("without scripts", 1)

	must(t, server.ControlClient(t).ACLSetUser(t.Context(), "worker", "+eval").Err())
	runs := p.open("a", 1)
	f.temporal.SetRuns(runs, nil)
	p.sweep()
	p.wantKept(true, runs...)
	if !p.hasSwept() {
		t.Errorf("the sweep is not complete: %s", p.log.String())
	}
}

func TestMetric_grows_in_a_worker_without_a_connection(t *testing.T) {
	t.Parallel()
	p := newFleet(t, redistest.Shared(t).Client(t)).start(func(o *Options) { o.PayloadTTL = time.Second }, "a")
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	running.Go(func() { p.turns.run(ctx) })
	defer running.Wait()
	defer stop()
	registry := prometheus.NewRegistry()
	must(t, registry.Register(p.options.Age))
	testinfra.Eventually(t, "the sweep is overdue", func() bool {
		metrics, _ := registry.Gather()
		age, interval := metrics[0].GetMetric()[0].GetGauge().GetValue(), metrics[1].GetMetric()[0].GetGauge().GetValue()
		return interval == 0.25 && age > 2*interval
	})
}

func TestWait_gives_up_on_a_sweep_that_hangs(t *testing.T) {
	t.Parallel()
	p := newFleet(t, redistest.Shared(t).Client(t)).start(nil)
	p.sweeping.Go(func() { <-t.Context().Done() })
	p.Stop()
	p.Wait()
}
