//go:build integration && nightly

package sizing

import (
	"context"
	"crypto/rand"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// order is a workflow whose id is a UUID.
type order struct {
	Activities  int
	Lock        bool
	ResultBytes int
}

func run(ctx workflow.Context, o order) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	if o.Lock {
		ctx = interceptors.WithLock(ctx, workflow.GetInfo(ctx).WorkflowExecution.ID)
	}
	for range o.Activities {
		if err := workflow.ExecuteActivity(ctx, step, o.ResultBytes).Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

func step(resultBytes int) (string, error) { return randomText(resultBytes), nil }

func randomText(n int) string {
	var text strings.Builder
	for text.Len() < n {
		text.WriteString(rand.Text())
	}
	return text.String()[:n]
}

func TestManual_tells_how_much_memory_each_thing_takes(t *testing.T) {
	m := newMeter(t)
	for _, row := range []struct {
		name     string
		families string // of the keys that count, as a regular expression
		make     func()
	}{
		{"config of 2 KB", "config|index", func() { m.saveConfig(2000) }},
		{"config of 12 KB", "config|index", func() { m.saveConfig(12_000) }},
		{"events of a workflow with 1 activity", "events", func() { m.runOrder(order{Activities: 1}) }},
		{"events of a workflow with 10 activities", "events", func() { m.runOrder(order{Activities: 10}) }},
		{"events of a workflow with 100 activities", "events", func() { m.runOrder(order{Activities: 100}) }},
		{"keys that remain after a lock was released", "lock[a-z]*|fence", func() { m.runOrder(order{Activities: 1, Lock: true}) }},
		{"payload of 100 KB", "payloads", func() { m.runOrder(order{Activities: 1, ResultBytes: 100_000}) }},
	} {
		must(t, m.redis.FlushAll(t.Context()).Err())
		row.make()
		got, want := m.kilobytes(row.families), documented(t, row.name)
		t.Logf("%s: %.2f KB", row.name, got)
		if math.Abs(got-want) > want/4 {
			t.Errorf("%s: got %.2f KB; docs/scaling.md says %v", row.name, got, want)
		}
	}
}

// documented returns the kilobytes in a row of the table, or 0.
func documented(t *testing.T, row string) float64 {
	page, err := os.ReadFile("../../../docs/scaling.md")
	must(t, err)
	_, cell, _ := strings.Cut(string(page), "| "+row+" | ")
	number, _, _ := strings.Cut(cell, " KB")
	kilobytes, _ := strconv.ParseFloat(number, 64)
	return kilobytes
}

// meter is a worker and its Redis.
type meter struct {
	*testing.T
	redis    *redis.Client
	plugin   *worker.Plugin
	temporal client.Client
	queue    string
	stop     func() // stops the worker
}

func newMeter(t *testing.T) *meter { return newMeterOn(t, redistest.Start(t), features{Events: true}) }

func newMeterOn(t *testing.T, server *redistest.Server, f features) *meter {
	addr, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)
	m := &meter{T: t, redis: server.Client(t), queue: rand.Text()}
	options := worker.Options{
		Redis: redisstate.Options{URL: server.URL()}, ExternalPayloads: worker.ExternalPayloads{MinBytes: 32 << 10},
		Logger: quiet, Registerer: prometheus.NewRegistry(),
	}
	f.configure(&options, m.queue)
	m.plugin, err = worker.NewPlugin(options)
	must(t, err)
	t.Cleanup(func() { _ = m.plugin.Close(context.Background()) })
	m.temporal, err = client.Dial(client.Options{HostPort: addr, Plugins: []client.Plugin{m.plugin}, Logger: sdklog.NewStructuredLogger(quiet)})
	must(t, err)
	t.Cleanup(m.temporal.Close)
	w := sdkworker.New(m.temporal, m.queue, sdkworker.Options{})
	w.RegisterWorkflow(run)
	w.RegisterActivity(step)
	w.RegisterWorkflow(useFeatures)
	w.RegisterActivity(useInActivity)
	must(t, w.Start())
	m.stop = sync.OnceFunc(w.Stop)
	t.Cleanup(m.stop)
	return m
}

func (m *meter) saveConfig(size int) {
	store, err := m.plugin.Store(m.Context())
	must(m.T, err)
	id := uuid.New().String()
	_, err = store.Set(m.Context(), redisstate.Entry{ID: id + "/charge", Workflow: id, Value: randomText(size)})
	must(m.T, err)
}

// runOrder returns when the workflow's last event is in Redis.
func (m *meter) runOrder(o order) (id string) {
	id = uuid.New().String()
	hub, err := m.plugin.Subscriber(m.Context())
	must(m.T, err)
	ctx, cancel := context.WithTimeout(m.Context(), 3*time.Minute)
	defer cancel()
	events, err := hub.Subscribe(ctx, id)
	must(m.T, err)
	defer events.Close()
	_, err = m.temporal.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: id, TaskQueue: m.queue}, run, o)
	must(m.T, err)
	for event := range events.Events() {
		if event.EndsWorkflow() {
			return id
		}
	}
	m.Fatal("the workflow did not end")
	return ""
}

// expiryBytes is what Redis needs to let a key expire, which MEMORY USAGE leaves out.
const expiryBytes = 40

func (m *meter) kilobytes(families string) float64 {
	counts := regexp.MustCompile("^temporal-redis:default:(" + families + "):")
	keys, err := m.redis.Keys(m.Context(), "*").Result()
	must(m.T, err)
	var total int64
	for _, key := range keys {
		if counts.MatchString(key) {
			total += m.redis.MemoryUsage(m.Context(), key, 0).Val() + expiryBytes
		}
	}
	return float64(total) / 1000
}

var must = testinfra.Must
