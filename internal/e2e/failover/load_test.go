//go:build integration && failover

package failover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// parallelOrders is how many workflows run at a time.
const parallelOrders = 4

// load runs workflows, and saves configs, until finish.
type load struct {
	*testing.T
	queue    string
	temporal string
	store    *redisstate.Store
	logs     []*telemetrytest.Log // one for each process

	stopping atomic.Bool
	running  sync.WaitGroup
	ended    atomic.Int64 // workflows
	charging sync.Map     // ids of the workflows whose critical activity runs now

	mu      sync.Mutex
	saved   []redisstate.Ref // all that Redis acknowledged
	savedAt []time.Time      // of each of them
}

// order charges twice concurrently under the workflow's lock. No activity has a second attempt.
func order(ctx workflow.Context, ref redisstate.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	ctx = interceptors.WithPolicy(interceptors.WithConfig(ctx, ref), interceptors.Critical)
	first := workflow.ExecuteActivity(ctx, "charge")
	second := workflow.ExecuteActivity(ctx, "charge")
	return errors.Join(first.Get(ctx, nil), second.Get(ctx, nil))
}

func (l *load) charge(ctx context.Context) error {
	id := activity.GetInfo(ctx).WorkflowExecution.ID
	config, err := activities.Config[string](ctx)
	if err != nil {
		return err
	}
	if *config != id {
		l.Errorf("%s got the config of %s", id, *config)
	}
	if _, overlaps := l.charging.LoadOrStore(id, true); overlaps {
		l.Errorf("two critical activities of %s ran concurrently", id)
	}
	defer l.charging.Delete(id)
	<-time.After(10 * time.Millisecond)
	return nil
}

// startLoad starts a client and two workers, each with a plugin of its own, and waits until they work.
func startLoad(t *testing.T, ofClient, ofWorkers redisstate.Options) *load {
	t.Helper()
	addr, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	l := &load{T: t, queue: rand.Text(), temporal: addr}
	for range 2 {
		_, c := l.newProcess(ofWorkers)
		w := sdkworker.New(c, l.queue, sdkworker.Options{})
		w.RegisterWorkflow(order)
		w.RegisterActivityWithOptions(l.charge, activity.RegisterOptions{Name: "charge"})
		must(t, w.Start())
		t.Cleanup(w.Stop)
	}
	plugin, c := l.newProcess(ofClient)
	l.store, err = plugin.Store(t.Context())
	must(t, err)

	t.Cleanup(l.stop)
	for range parallelOrders {
		l.repeat(func() { l.runOrder(c) })
	}
	l.repeat(func() {
		l.save(rand.Text())
		<-time.After(10 * time.Millisecond)
	})
	l.awaitWork()
	return l
}

func (l *load) newProcess(o redisstate.Options) (*worker.Plugin, client.Client) {
	log := new(telemetrytest.Log)
	l.logs = append(l.logs, log)
	o.NearCacheBytes = -1 // so that each read shows what Redis has
	plugin, err := worker.NewPlugin(worker.Options{
		Redis: o, Logger: slog.New(slog.NewTextHandler(log, nil)), Registerer: prometheus.NewRegistry(),
		Environment: func(string) (string, bool) { return "", false },
	})
	must(l.T, err)
	l.Cleanup(func() { _ = plugin.Close(context.Background()) })
	c, err := client.Dial(client.Options{
		HostPort: l.temporal, Plugins: []client.Plugin{plugin}, Logger: sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler)),
	})
	must(l.T, err)
	l.Cleanup(c.Close)
	return plugin, c
}

func (l *load) repeat(work func()) {
	l.running.Go(func() {
		for !l.stopping.Load() {
			work()
		}
	})
}

// save saves a config whose value is its id. It tries until Redis accepts it, or the test ends.
func (l *load) save(id string) (ref redisstate.Ref) {
	for l.Context().Err() == nil {
		refs, err := l.store.Set(l.Context(), redisstate.Entry{ID: id, Workflow: id, Value: id})
		if err == nil {
			l.noteSaved(refs[0])
			return refs[0]
		}
		<-time.After(20 * time.Millisecond)
	}
	return ref
}

func (l *load) noteSaved(ref redisstate.Ref) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.saved = append(l.saved, ref)
	l.savedAt = append(l.savedAt, time.Now())
}

type period struct{ start, end time.Time }

// longestPause returns the longest time between two saves, not counting the excluded periods. Call it after stop.
func (l *load) longestPause(excluded ...period) (longest time.Duration) {
	for i, end := range l.savedAt[1:] {
		start := l.savedAt[i]
		pause := end.Sub(start)
		for _, p := range excluded {
			overlap := min(p.end.Sub(start), end.Sub(start)) - max(p.start.Sub(start), 0)
			pause -= max(overlap, 0)
		}
		longest = max(longest, pause)
	}
	return longest
}

func (l *load) runOrder(c client.Client) {
	id := rand.Text()
	ref := l.save(id)
	options := client.StartWorkflowOptions{ID: id, TaskQueue: l.queue, WorkflowExecutionTimeout: 2 * time.Minute}
	run, err := c.ExecuteWorkflow(l.Context(), options, order, ref)
	if err == nil {
		err = run.Get(l.Context(), nil)
	}
	if err != nil && l.Context().Err() == nil {
		l.Errorf("a workflow failed: %v", err)
	}
	l.ended.Add(1)
}

// awaitWork waits until more workflows have ended than were running.
func (l *load) awaitWork() {
	l.Helper()
	enough := l.ended.Load() + 5*parallelOrders
	l.await("workflows to end", func() bool { return l.ended.Load() >= enough })
}

func (l *load) await(what string, reached func() bool) {
	l.Helper()
	testinfra.Eventually(l, what, reached, func() string { return fmt.Sprint("the logs: ", l.logs) })
}

func (l *load) stop() {
	l.stopping.Store(true)
	l.running.Wait()
}

// finish ends the load, and checks that no config is lost and that the logs report each outage once.
func (l *load) finish() {
	l.Helper()
	l.awaitWork()
	l.stop()
	lost := 0
	for _, ref := range l.saved {
		if _, err := l.store.Get(l.Context(), ref.Key()); err != nil {
			lost++
		}
	}
	if lost > 0 {
		l.Errorf("%d of %d saved configs are lost", lost, len(l.saved))
	}
	for _, log := range l.logs {
		for _, connection := range []string{"configs", "locks"} {
			l.await("each outage to end in the log", func() bool { return pairedOutages.MatchString(outagesIn(log, connection)) })
		}
		if n := strings.Count(log.String(), "\n"); n > mostLogLines {
			l.Errorf("got %d lines of log; want at most %d: %s", n, mostLogLines, log)
		}
	}
	l.Logf("%d workflows, %d configs, at most %v between two saves", l.ended.Load(), len(l.saved), l.longestPause().Round(10*time.Millisecond))
}

// mostLogLines allows each connection and the publisher a beginning and an end for each fault of a test.
const mostLogLines = 40

var (
	outageLine    = regexp.MustCompile(`msg="Redis (is unavailable|denied access|is back).* client=(\w+)`)
	pairedOutages = regexp.MustCompile(`^((is unavailable;|denied access;|is unavailable;denied access;)is back;)*$`)
)

// outagesIn returns what a log reports about one connection's outages, like "is unavailable;is back;".
func outagesIn(log *telemetrytest.Log, connection string) string {
	var said strings.Builder
	for _, line := range outageLine.FindAllStringSubmatch(log.String(), -1) {
		if line[2] == connection {
			fmt.Fprintf(&said, "%s;", line[1])
		}
	}
	return said.String()
}

var must = testinfra.Must
