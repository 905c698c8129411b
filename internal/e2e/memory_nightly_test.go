//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

const (
	floodedMemory = 12_000_000 // of each master
	floodEvents   = 40         // of a workflow
	floodData     = 1000       // bytes of an event, which hardly compress
	floodPayload  = 50_000     // bytes
)

// Promise: events-make-room
func TestEventsOfTenTimesTheMemoryStopNoWork(t *testing.T) {
	for _, policy := range []string{"noeviction", "volatile-lru"} {
		limit := []redistest.Option{redistest.WithConfig("maxmemory", strconv.Itoa(floodedMemory)), redistest.WithConfig("maxmemory-policy", policy)}
		t.Run("one Redis with "+policy, func(t *testing.T) {
			server := redistest.Start(t, limit...)
			floodWithEvents(t, server.URL(), floodedMemory, server)
		})
		t.Run("a Cluster with "+policy, func(t *testing.T) {
			cluster := redistest.StartCluster(t, limit...)
			floodWithEvents(t, cluster.URL(), 3*floodedMemory, cluster.Nodes()...)
		})
	}
}

func floodWithEvents(t *testing.T, url string, memory int, servers ...*redistest.Server) {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	other := newPlugin(t, url)
	client, options, err := other.Redis(ctx)
	must(t, err)
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{
		Namespace: options.Namespace, Buffer: 1, Logger: options.Logger, Registerer: options.Registerer,
	})
	must(t, err)
	defer hub.Close()

	f := &flood{t: t, hub: hub, workflows: int64(10 * memory / (floodEvents * floodData)), over: make(chan struct{})}
	prompt := noise(floodPayload)
	before, deployed := newPayloadWorker(t, url), newPayloadWorker(t, url)
	must(t, before.run(ctx, t, passPayload, prompt, 0))

	var publishers, work errgroup.Group
	for range 3 {
		publisher, err := newPlugin(t, url).Publisher(ctx)
		must(t, err)
		publishers.Go(func() error { return f.publish(ctx, publisher) })
	}
	work.Go(func() error { return f.work(ctx, other) })
	registry := prometheus.NewRegistry()
	accounts, err := newPlugin(t, url, func(o *worker.Options) { o.Redis.Namespace, o.Registerer = "accounts", registry }).Publisher(ctx)
	must(t, err)
	work.Go(func() error { return f.continueAsNew(ctx, accounts) })

	// New payloads take up to a tenth of the memory.
	for range memory / 10 / floodPayload {
		must(t, before.run(ctx, t, passPayload, prompt, floodPayload))
	}
	err = publishers.Wait()
	wantPayloadInRedis(ctx, t, deployed, prompt)
	close(f.over)
	f.subscribers.Wait()
	must(t, work.Wait())
	must(t, err)

	t.Logf("%d workflows; %d subscribers got all events, and %d a gap", f.workflows, f.complete.Load(), f.gaps.Load())
	if f.complete.Load() == 0 || f.gaps.Load() == 0 {
		t.Error("want subscribers of both kinds")
	}
	tel, err := telemetry.New(telemetry.Config{Registerer: registry})
	must(t, err)
	if testutil.ToFloat64(tel.Metrics.LogsReclaimed.WithLabelValues(telemetry.LogPruned)) == 0 {
		t.Error("the second namespace has dropped no earlier runs")
	}
	for _, server := range servers {
		info := server.ControlClient(t).InfoMap(ctx)
		if evicted, rejected := info.Item("Stats", "evicted_keys"), info.Item("Errorstats", "errorstat_OOM"); evicted != "0" || rejected != "" {
			t.Errorf("%s has evicted %q keys, and rejected %q writes; want none", server.Addr(), evicted, rejected)
		}
	}
}

// passPayload passes a prompt to an activity, which returns new text of the given size.
func passPayload(ctx workflow.Context, prompt string, bytes int) error {
	return workflow.ExecuteActivity(workflow.WithStartToCloseTimeout(ctx, time.Minute), "answer", prompt, bytes).Get(ctx, nil)
}

func newPayloadWorker(t *testing.T, url string) *setup {
	s := newSetup(t, url, func(o *worker.Options) { o.ExternalPayloads.MinBytes = floodPayload / 2 })
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(passPayload)
		register(r, "answer", func(_ string, bytes int) (string, error) { return noise(bytes), nil })
	})
	return s
}

func wantPayloadInRedis(ctx context.Context, t *testing.T, s *setup, prompt string) {
	run := s.start(ctx, t, passPayload, prompt, 0)
	must(t, run.Get(ctx, nil))
	described, err := s.describe(ctx, run.GetID(), run.GetRunID())
	must(t, err)
	if size := described.GetWorkflowExecutionInfo().GetHistorySizeBytes(); size >= int64(len(prompt)) {
		t.Errorf("got %d bytes of history; want the payload that another process has stored to stay in Redis", size)
	}
}

// flood publishes workflows as fast as Redis takes them.
type flood struct {
	t         *testing.T
	hub       *notifier.Hub
	workflows int64
	over      chan struct{}

	started, complete, gaps atomic.Int64
	subscribers             sync.WaitGroup
}

func (f *flood) publish(ctx context.Context, publisher *notifier.BackgroundPublisher) error {
	for n := f.started.Add(1); n <= f.workflows; n = f.started.Add(1) {
		id := fmt.Sprint("order-", n)
		isWatched := n%101 == 0
		if isWatched {
			subscription, err := f.hub.Subscribe(ctx, id, notifier.After("", 0), notifier.WithStatusSource(nil))
			if err != nil {
				return err
			}
			f.subscribers.Go(func() { f.follow(subscription, n%2 == 0) })
		}
		for i := range int32(floodEvents) {
			ev := notifier.Event{WorkflowID: id, RunID: "1", TaskID: "step", Attempt: i, Status: notifier.StatusRunning}
			ev.Data = strconv.AppendQuote(nil, noise(floodData))
			if ends := n%10 != 0; ends && i == floodEvents-1 {
				ev.TaskID, ev.Status, ev.Final = "", notifier.StatusSuccess, true
			}
			err := publisher.Publish(ev)
			if err == nil && (isWatched || n%7 == 0 && i == 0) { // so the buffer drops nothing, and slow subscribers fall behind
				err = publisher.Flush(ctx)
			}
			if err != nil {
				return err
			}
		}
	}
	return publisher.Flush(ctx)
}

// continueAsNew publishes run after run of six workflows that never end.
func (f *flood) continueAsNew(ctx context.Context, publisher *notifier.BackgroundPublisher) error {
	for run := 0; f.started.Load() < f.workflows; run++ {
		ev := notifier.Event{WorkflowID: fmt.Sprint("account-", run%6), RunID: strconv.Itoa(run), Status: notifier.StatusSuccess, Final: true}
		for ev.Call = 1; ev.Call <= floodEvents; ev.Call++ {
			if err := publisher.Publish(ev); err != nil {
				return err
			}
		}
		if err := publisher.Flush(ctx); err != nil {
			return err
		}
	}
	return nil
}

// follow checks that a subscriber gets each event, or a gap. A slow one starts when the flood is over.
func (f *flood) follow(subscription *notifier.Subscription, isSlow bool) {
	defer subscription.Close()
	if isSlow {
		<-f.over
	}
	for want := range int32(floodEvents) {
		switch ev, open := <-subscription.Events(); {
		case ev.Kind == notifier.KindGap:
			f.gaps.Add(1)
			return
		case !open || ev.Attempt != want:
			f.t.Errorf("got the event %d of %q; want %d or a gap", ev.Attempt, ev.WorkflowID, want)
			return
		}
	}
	f.complete.Add(1)
}

// work takes a lock and saves a config, again and again.
func (f *flood) work(ctx context.Context, plugin *worker.Plugin) error {
	locks, _ := plugin.Locks(ctx) // the plugin is open
	store, _ := plugin.Store(ctx)
	for n := 0; ; n++ {
		name := strconv.Itoa(n % 20)
		lease, err := locks.Acquire(ctx, name)
		if err != nil {
			return err
		}
		if _, err := store.Set(ctx, redisstate.Entry{ID: newID(), Value: noise(2000), TTL: time.Second}); err != nil {
			return err
		}
		if err := lease.Release(ctx); err != nil {
			return err
		}
		select {
		case <-f.over:
			return nil
		case <-time.After(20 * time.Millisecond):
		}
	}
}
