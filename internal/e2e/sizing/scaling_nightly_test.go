//go:build integration && nightly

package sizing

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

const (
	activitiesPerWorkflow = 10
	// A steady load is watched for watchTime, after settleTime.
	settleTime = 3 * time.Second
	watchTime  = 6 * time.Second
	// neverRenews is an interval of renewals that outlasts a test.
	neverRenews = 10 * time.Minute
)

var quiet = slog.New(slog.DiscardHandler)

// features are what the activities of a workflow use.
type features struct {
	Events, Lock, Limit, Hold, SavesConfig bool
	QueueLimit                             worker.Limit
	ResultBytes                            int
	ProviderURL                            string
}

func useFeatures(ctx workflow.Context, f features) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
	name := workflow.GetInfo(ctx).WorkflowExecution.ID
	if f.Lock {
		ctx = temporalredis.WithLock(ctx, name)
	}
	if f.Limit {
		ctx = temporalredis.WithLimit(ctx, name, 5)
	}
	call := func(ctx workflow.Context) error { return workflow.ExecuteActivity(ctx, useInActivity, f).Get(ctx, nil) }
	for range activitiesPerWorkflow {
		var err error
		if f.Hold {
			err = temporalredis.RunLocked(ctx, name, call)
		} else {
			err = call(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func useInActivity(ctx context.Context, f features) (result string, err error) {
	switch {
	case f.SavesConfig:
		_, err = temporalredis.SaveConfigs(ctx, temporalredis.Entry{ID: randomText(20), Value: randomText(2000)})
	case f.QueueLimit.TokensPerMinute > 0:
		err = temporalredis.Spend(ctx, 100)
	case f.ProviderURL != "":
		provider := mockprovider.Client{URL: f.ProviderURL, Key: "key", HTTP: &http.Client{Transport: &temporalredis.Transport{}}}
		_, err = provider.Generate(ctx, mockprovider.Request{Tokens: 100})
	}
	return randomText(f.ResultBytes), err
}

func (f features) configure(o *worker.Options, queue string) {
	if !f.Events {
		o.DefaultPolicy.Status = interceptors.Off
	}
	if f.QueueLimit.Concurrency > 0 {
		o.QueueLimits = map[string]worker.Limit{queue: f.QueueLimit}
	}
}

// checkRow logs a load, and fails if its commands are far above those in a row of docs/scaling.md.
func checkRow(t *testing.T, row string, got load) {
	t.Helper()
	t.Log(got)
	page, err := os.ReadFile("../../../docs/scaling.md")
	must(t, err)
	_, cells, _ := strings.Cut(strings.ReplaceAll(string(page), "`", ""), "| "+row+" | ")
	var want float64
	_, _ = fmt.Sscanf(cells, "%f", &want)
	if got.commands > 2*want {
		t.Errorf("docs/scaling.md says %v commands", want)
	}
}

func TestScaling_of_each_activity(t *testing.T) {
	const workflows = 30
	provider := mockprovider.Serve(mockprovider.Account{Rules: mockprovider.OpenAI, Requests: 1e6, Tokens: 1e9})
	defer provider.Close()
	for row, f := range map[string]features{
		"status events":                     {Events: true},
		"saving a config of 2 KB":           {SavesConfig: true},
		"a payload of 100 KB":               {ResultBytes: 100_000},
		"WithLock":                          {Lock: true},
		"WithLimit":                         {Limit: true},
		"RunLocked around the activity":     {Hold: true},
		"a queue limit":                     {QueueLimit: worker.Limit{Concurrency: 100}},
		"a queue limit with a token budget": {QueueLimit: worker.Limit{Concurrency: 100, TokensPerMinute: 1e9}},
		"a request through the Transport":   {ProviderURL: provider.Client().URL},
	} {
		t.Run(row, func(t *testing.T) {
			m := newMeterOn(t, redistest.Start(t), f)
			runWorkflows(m, f, 1) // opens connections and loads scripts
			idle := loadPerSecond(t, m.redis, settleTime)
			before := loadOf(t, m.redis)
			started := time.Now()
			runWorkflows(m, f, workflows)
			busy := loadOf(t, m.redis).minus(before)
			added := busy.minus(idle.times(time.Since(started).Seconds()))
			checkRow(t, row, added.times(1.0/(workflows*activitiesPerWorkflow)))
		})
	}
}

func runWorkflows(m *meter, f features, n int) {
	var runs []client.WorkflowRun
	for range n {
		run, err := m.temporal.ExecuteWorkflow(m.Context(), client.StartWorkflowOptions{TaskQueue: m.queue}, useFeatures, f)
		must(m.T, err)
		runs = append(runs, run)
	}
	for _, run := range runs {
		must(m.T, run.Get(m.Context(), nil))
	}
}

func TestScaling_of_each_idle_worker(t *testing.T) {
	const workers = 10
	for row, f := range map[string]features{
		"idle":                    {Events: true},
		"idle with a queue limit": {Events: true, QueueLimit: worker.Limit{Concurrency: 100}},
	} {
		t.Run(row, func(t *testing.T) {
			server := redistest.Start(t)
			control := server.Client(t)
			empty := loadPerSecond(t, control, settleTime)
			for range workers {
				context.AfterFunc(t.Context(), newMeterOn(t, server, f).stop) // concurrently, because each stop takes seconds
			}
			<-time.After(settleTime)
			checkRow(t, row, loadPerSecond(t, control, watchTime).minus(empty).times(1.0/workers))
		})
	}
}

// Each worker is simulated by a lock manager with connections of its own.
func TestScaling_of_each_waiting_worker(t *testing.T) {
	for row, c := range map[string]struct{ workers, names, permits int }{
		"waiting for a full limit of 5":     {workers: 30, names: 10, permits: 5},
		"waiting for a full limit of 1,000": {workers: 300, names: 1, permits: 1000},
	} {
		t.Run(row, func(t *testing.T) {
			server := redistest.Start(t)
			holder := newManager(t, server, neverRenews)
			for i := range c.names * c.permits {
				_, err := holder.Acquire(t.Context(), fmt.Sprint(i%c.names), locking.WithPlaces(c.permits))
				must(t, err)
			}
			var waiting sync.WaitGroup
			t.Cleanup(waiting.Wait)
			for range c.workers {
				manager := newManager(t, server, neverRenews)
				for name := range c.names {
					waiting.Go(func() {
						_, err := manager.Acquire(t.Context(), fmt.Sprint(name), locking.WithPlaces(c.permits))
						if t.Context().Err() == nil {
							t.Errorf("a wait has ended early: %v", err)
						}
					})
				}
				<-time.After(settleTime / time.Duration(c.workers)) // real workers do not poll in step
			}
			<-time.After(settleTime)
			checkRow(t, row, loadPerSecond(t, server.Client(t), watchTime).times(1/float64(c.workers*c.names)))
		})
	}
}

func TestScaling_of_renewals(t *testing.T) {
	const workers, leasesPerWorker, defaultRenewal = 10, 100, 10 * time.Second
	server := redistest.Start(t)
	control := server.Client(t)
	empty := loadPerSecond(t, control, settleTime)
	for range workers {
		manager := newManager(t, server, defaultRenewal)
		for range leasesPerWorker {
			_, err := manager.Acquire(t.Context(), randomText(20))
			must(t, err)
			<-time.After(defaultRenewal / (workers * leasesPerWorker)) // spreads the renewals
		}
	}
	checkRow(t, "holding 100 locks or permits", loadPerSecond(t, control, defaultRenewal).minus(empty).times(1.0/workers))
}

func newManager(t *testing.T, server *redistest.Server, renewEvery time.Duration) *locking.Manager {
	manager, err := locking.New(server.Client(t), locking.Options{
		Namespace: "temporal-redis", TTL: time.Hour, RenewEvery: renewEvery, Wait: time.Hour,
		Logger: quiet, Registerer: prometheus.NewRegistry(),
	})
	must(t, err)
	t.Cleanup(func() { _ = manager.Close(context.Background()) })
	return manager
}

// One process keeps 1,000 names in a backoff, and extends one every 100 ms. Each worker gets one permit a second, of
// another name.
func TestScaling_of_backoffs(t *testing.T) {
	const workers, names = 30, 1000
	server := redistest.Start(t)
	control := server.Client(t)
	space, err := keys.NewSpace("", "")
	must(t, err)
	newView := func() *limits.View {
		view := limits.NewView(server.Client(t), space, "worker", quiet)
		t.Cleanup(func() { _ = view.Close(context.Background()) })
		return view
	}
	tenant := func(i int) limits.ID { return limits.ID{Kind: limits.Named, Name: fmt.Sprintf("tenant/%036d", i)} } // as long as a UUID
	repeat := func(every time.Duration, do func()) {
		for t.Context().Err() == nil {
			do()
			<-time.After(every)
		}
	}

	writer := newView()
	for i := range names {
		writer.Backoff(tenant(i), time.Minute)
	}
	go repeat(100*time.Millisecond, func() { writer.Backoff(tenant(0), time.Minute) })
	<-time.After(settleTime)
	ofWriter := loadPerSecond(t, control, watchTime)
	t.Logf("the process that backs off: %v", ofWriter)
	for range workers {
		view := newView()
		go repeat(time.Second, func() {
			view.State(tenant(names), limits.Values{Concurrency: 5})
			view.Sync(t.Context()) // as after a grant
		})
	}
	<-time.After(settleTime)
	checkRow(t, "tracking 1,000 limits that are backing off", loadPerSecond(t, control, watchTime).minus(ofWriter).times(1.0/workers))
}
