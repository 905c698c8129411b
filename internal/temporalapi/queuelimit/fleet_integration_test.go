//go:build integration

package queuelimit_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
)

const testTimeout = time.Minute

var (
	temporalAddr string
	noLog        = slog.New(slog.DiscardHandler)
	alex         = limitadmin.Change{By: "alex"}
)

func TestMain(m *testing.M) { os.Exit(leak.Check(func() int { return runWithTemporal(m) })) }

func runWithTemporal(m *testing.M) (exitCode int) {
	addr, stop, err := devserver.Shared(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer stop()
	temporalAddr = addr
	return m.Run()
}

// fleet is the workers of one limited task queue. Each has its own clients, as a process would.
type fleet struct {
	testing.TB
	id       limits.ID
	base     limits.Values
	space    keys.Space
	redis    func() redis.UniversalClient
	masters  []*redistest.Server // for the permits; none: the main Redis
	temporal client.Client
	admin    *limitadmin.Admin
	operator *locking.Manager

	code             func(ctx context.Context) // of the activity; by default it waits for finish
	finish           chan struct{}
	started, running atomic.Int64
	mostRunning      atomic.Int64
	waiting          atomic.Int64 // attempts in Claim
}

func newFleet(tb testing.TB, concurrency int, server *redistest.Server, masters ...*redistest.Server) *fleet {
	return newFleetOn(tb, concurrency, func() redis.UniversalClient { return server.Client(tb) }, masters...)
}

func newFleetOn(tb testing.TB, concurrency int, connect func() redis.UniversalClient, masters ...*redistest.Server) *fleet {
	f := &fleet{
		TB:      tb,
		id:      limits.ID{Kind: limits.Queue, Name: rand.Text()},
		base:    limits.Values{Concurrency: concurrency},
		redis:   connect,
		masters: masters,
		finish:  make(chan struct{}),
	}
	f.code = func(ctx context.Context) {
		select {
		case <-f.finish:
		case <-ctx.Done():
		}
	}
	f.space, _ = keys.NewSpace(rand.Text(), "")
	var err error
	f.temporal, err = client.Dial(client.Options{HostPort: temporalAddr, ConnectionOptions: devserver.Connection(), Logger: log.NewStructuredLogger(noLog)})
	f.must(err)
	tb.Cleanup(f.temporal.Close)
	f.admin = limitadmin.NewAdmin(connect(), f.space)
	f.operator = f.newLocks()
	return f
}

func (f *fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fleet) newLocks() *locking.Manager {
	clients := []redis.UniversalClient{f.redis()}
	if len(f.masters) > 0 {
		clients = nil
		for _, master := range f.masters {
			clients = append(clients, master.Client(f))
		}
	}
	locks, err := locking.NewQuorum(clients, locking.Options{
		Namespace: f.space.Namespace(), Quarantine: -1, TTL: 10 * time.Minute, // no renewal during a test
		Logger: noLog, Registerer: prometheus.NewRegistry(),
	})
	f.must(err)
	f.Cleanup(func() { f.must(locks.Close(context.Background())) })
	return locks
}

// alwaysUp leaves it to the View to notice an outage.
type alwaysUp struct{}

func (alwaysUp) Available() bool          { return true }
func (alwaysUp) Changed() <-chan struct{} { return nil }

// member is the limit's part of one worker.
type member struct {
	*queuelimit.Pool
	view    *limits.View
	metrics *telemetry.Metrics
}

func (f *fleet) newPool(slots int) member {
	inner, err := worker.NewFixedSizeSlotSupplier(slots)
	f.must(err)
	tel, err := telemetry.New(telemetry.Config{Logger: noLog, Registerer: prometheus.NewRegistry()})
	f.must(err)
	view := limits.NewView(f.redis(), f.space, "worker", noLog)
	f.Cleanup(func() { f.must(view.Close(context.Background())) })
	pool := queuelimit.New(f.id.Name, f.base, inner)
	pool.Start(queuelimit.Resources{Locks: f.newLocks(), View: view, Health: alwaysUp{}, Telemetry: tel})
	f.Cleanup(func() { f.must(pool.Close(context.Background())) })
	return member{Pool: pool, view: view, metrics: tel.Metrics}
}

func (f *fleet) startWorkers(n int) (all []member) {
	for range n {
		all = append(all, f.startWorker(f.id.Name, worker.Options{}))
	}
	return all
}

// startWorker starts a worker that has the fleet's limit. On another queue than the fleet's, it is like an idle
// pinned build.
func (f *fleet) startWorker(queue string, options worker.Options) member {
	m := f.newPool(1000)
	fixed, err := worker.NewFixedSizeTuner(worker.FixedSizeTunerOptions{})
	f.must(err)
	options.Tuner = tuner{WorkerTuner: fixed, pool: m.Pool}
	options.Interceptors = []interceptor.WorkerInterceptor{&claimer{fleet: f, pool: m.Pool}}
	f.startSDKWorker(queue, options)
	return m
}

func (f *fleet) startSDKWorker(queue string, options worker.Options) {
	options.MaxConcurrentActivityTaskPollers = 8
	w := worker.New(f.temporal, queue, options)
	w.RegisterWorkflow(batch)
	w.RegisterActivityWithOptions(f.call, activity.RegisterOptions{Name: "call"})
	f.must(w.Start())
	f.Cleanup(w.Stop)
}

type tuner struct {
	worker.WorkerTuner
	pool *queuelimit.Pool
}

func (t tuner) GetActivityTaskSlotSupplier() worker.SlotSupplier { return t.pool }

type claimer struct {
	interceptor.WorkerInterceptorBase
	interceptor.ActivityInboundInterceptorBase
	fleet *fleet
	pool  *queuelimit.Pool
}

func (c *claimer) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	attempt := &claimer{fleet: c.fleet, pool: c.pool}
	attempt.Next = next
	return attempt
}

func (c *claimer) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	c.fleet.waiting.Add(1)
	info := activity.GetInfo(ctx)
	permit, err := c.pool.Claim(ctx, queuelimit.Task{Scheduled: time.Now().Add(info.ScheduledTime.Sub(info.StartedTime))})
	c.fleet.waiting.Add(-1)
	if err != nil {
		return nil, err
	}
	defer permit.Release()
	return c.Next.ExecuteActivity(ctx, in)
}

func (f *fleet) call(ctx context.Context) error {
	now := f.running.Add(1)
	defer f.running.Add(-1)
	for most := f.mostRunning.Load(); now > most && !f.mostRunning.CompareAndSwap(most, now); {
		most = f.mostRunning.Load()
	}
	f.started.Add(1)
	f.code(ctx)
	return ctx.Err()
}

// batch fails if an activity is canceled or lost, because it retries nothing.
func batch(ctx workflow.Context, n int) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: 2 * testTimeout,
		RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	var calls []workflow.Future
	for range n {
		calls = append(calls, workflow.ExecuteActivity(ctx, "call"))
	}
	for _, call := range calls {
		if err := call.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// schedule starts n activities. The function that it returns lets all finish, and waits for their success.
func (f *fleet) schedule(n int) (complete func()) {
	run, err := f.temporal.ExecuteWorkflow(f.Context(), client.StartWorkflowOptions{TaskQueue: f.id.Name}, batch, n)
	f.must(err)
	return func() {
		ctx, cancel := context.WithTimeout(f.Context(), testTimeout)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- run.Get(ctx, nil) }()
		for {
			select {
			case f.finish <- struct{}{}:
			case err := <-done:
				if err != nil {
					f.Logf("%d of %d have started, %d wait", f.started.Load(), n, f.waiting.Load())
				}
				f.must(err)
				return
			}
		}
	}
}

// permitsHeld returns the number of permits that a majority of the masters has.
func (f *fleet) permitsHeld() (n int) {
	held, err := f.operator.List(f.Context())
	f.must(err)
	for _, h := range held {
		if 2*h.Masters > h.Of {
			n++
		}
	}
	return n
}

// await waits for a condition, and logs the state of the fleet if that fails.
func (f *fleet) await(what string, condition func() bool) {
	f.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	defer func() {
		if ctx.Err() != nil {
			f.Logf("%d started, %d run, %d wait", f.started.Load(), f.running.Load(), f.waiting.Load())
		}
	}()
	testinfra.EventuallyContext(ctx, f.TB, what, condition)
}

func (f *fleet) awaitRunning(n int64) {
	f.Helper()
	f.await(fmt.Sprint(n, " activities run"), func() bool { return f.running.Load() == n })
}

func (f *fleet) awaitState(workers []member, reason limits.Reason, concurrency int) {
	f.Helper()
	for _, w := range workers {
		f.await(fmt.Sprintf("the limit is %d and %q", concurrency, reason), func() bool {
			state := w.State()
			return state.Reason == reason && state.Concurrency == concurrency
		})
	}
}

// wantStarted fails if more than n activities have started within the time of several hand-overs.
func (f *fleet) wantStarted(n int64) {
	f.Helper()
	<-time.After(300 * time.Millisecond)
	if got := f.started.Load(); got != n {
		f.Fatalf("got %d started activities; want %d", got, n)
	}
}
