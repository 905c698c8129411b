//go:build integration

package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// sickness is a way in which one worker of three fails.
type sickness struct {
	name string
	harm func(toRedis, toTemporal *faultproxy.Proxy)
	// A row lasts until the control has completed about this many workflows under its contended lock. So a busy machine
	// delays both fleets alike.
	workflows int
	work      time.Duration // of each activity under that lock
	options   []option
	compared  []string // workloads
}

// sicknesses has the short row. The nightly tests add the rows with the default options.
var sicknesses = []sickness{{
	name: "Redis refuses, and waits are short", harm: func(toRedis, _ *faultproxy.Proxy) { refuse(toRedis) },
	workflows: 24, work: 200 * time.Millisecond, options: []option{requeueingAfter(brief), withoutRedisRetries},
	compared: []string{ownLocks}, // a few seconds are too short to compare rates
}}

func refuse(p *faultproxy.Proxy) {
	p.ResetCommands()
	p.Reset()
}

// The workloads, which run concurrently. Each workflow has one activity.
const (
	contendedLock = "a contended lock" // shows whether the sick worker keeps a lock idle
	queueLimit    = "a queue limit"    // shows whether it keeps permits idle
	ownLocks      = "a lock each"      // shows whether it keeps tasks
)

// rowTimeout ends a row that hangs. A busy machine needs several minutes for a long one.
const rowTimeout = 3 * testTimeout

// minShareOfControl is what "about as well" means. It allows for the seconds that a worker needs to notice its fault.
const minShareOfControl = 0.75

func TestOneSickWorkerDoesAboutAsWellAsAStoppedOne(t *testing.T) {
	t.Parallel()
	for _, row := range sicknesses {
		t.Run(row.name, func(t *testing.T) { // one after the other: a row has 14 workers
			ctx, cancel := context.WithTimeout(t.Context(), rowTimeout)
			defer cancel()
			control, sick := newTrio(ctx, t, row), newTrio(ctx, t, row)
			// A lock or permit that a worker holds when it loses Redis stays until its TTL expires, as after a crash.
			// So the fault starts while the third worker has waiters, and holds nothing.
			releases := []func(){control.lineUp(ctx, t), sick.lineUp(ctx, t)}
			control.stopThird()
			sick.untilPollsAreIdle(ctx, t)
			row.harm(sick.toRedis, sick.toTemporal)
			for i, f := range []*trio{control, sick} {
				releases[i]()
				if slices.Contains(row.compared, queueLimit) {
					for range clients {
						f.addClient(queueLimit, calls{})
					}
				}
			}

			// The workflows with their own locks start in the first third. They get the rest of the time to complete.
			third := row.workflows / 3
			for n := 1; n <= third; n++ {
				control.untilCompleted(ctx, t, contendedLock, n)
				control.clients.Go(func() { control.runOne(ownLocks, calls{Lock: newID()}) })
				sick.clients.Go(func() { sick.runOne(ownLocks, calls{Lock: newID()}) })
			}
			control.untilCompleted(ctx, t, ownLocks, third)
			control.untilCompleted(ctx, t, contendedLock, control.completed.of(contendedLock)+2*third)

			for _, workload := range row.compared {
				got, want := sick.completed.of(workload), control.completed.of(workload)
				t.Logf("%s: %d workflows with the sick worker, and %d with the stopped one", workload, got, want)
				if want == 0 || float64(got) < minShareOfControl*float64(want) {
					t.Errorf("%s: the fleet has completed %d workflows; want about %d", workload, got, want)
				}
			}
		})
	}
}

// trio is a fleet of three activity workers, each with a plugin and two task queues. The third one reaches its servers
// through proxies. A fourth worker runs the workflows, so that Temporal's sticky queues delay none.
type trio struct {
	*setup              // of the workflows
	toRedis, toTemporal *faultproxy.Proxy
	stopThird           func()

	load      context.Context // ends the clients
	clients   sync.WaitGroup
	taken     counts // attempts, by the identity in the options of their worker
	completed counts // workflows, by workload
}

const thirdIdentity = "third"

func (f *trio) limitedQueue() string { return f.queue + "-limited" }

func newTrio(ctx context.Context, t *testing.T, row sickness) *trio {
	t.Helper()
	redis := redistest.Shared(t)
	f := &trio{setup: newSetup(t, redis.URL()), toRedis: faultproxy.Start(t, redis.Addr()), toTemporal: faultproxy.Start(t, temporalAddr)}
	f.serveWorkflows(t)
	stops := []func(){
		f.addWorker(t, row, redis.URL(), client.Options{}),
		f.addWorker(t, row, redis.URL(), client.Options{}),
		f.addWorker(t, row, "redis://"+f.toRedis.Addr(), client.Options{HostPort: f.toTemporal.Addr(), Identity: thirdIdentity}),
	}
	f.stopThird = stops[2]

	load, endLoad := context.WithCancel(ctx)
	f.load = load
	t.Cleanup(func() {
		endLoad()
		f.clients.Wait()
		for _, proxy := range []*faultproxy.Proxy{f.toRedis, f.toTemporal} {
			proxy.Heal()
			proxy.Reset() // connections that have lost data are of no use
		}
		concurrently(stops...)
	})
	return f
}

func concurrently(all ...func()) {
	var running sync.WaitGroup
	for _, one := range all {
		running.Go(one)
	}
	running.Wait()
}

// addWorker starts the two workers of one process.
func (f *trio) addWorker(t *testing.T, row sickness, redisURL string, o client.Options) (stop func()) {
	t.Helper()
	const permits = 2
	limit := func(o *worker.Options) {
		o.QueueLimits = map[string]worker.Limit{f.limitedQueue(): {Concurrency: permits}}
	}
	o.Plugins = []client.Plugin{newPlugin(t, redisURL, append([]option{limit}, row.options...)...)}
	s := dialSetup(t, o)
	options := observedBy(&observer{begins: func([]any) { f.taken.add(o.Identity) }})
	options.DisableWorkflowWorker = true
	var stops []func()
	for queue, work := range map[string]time.Duration{f.queue: row.work, f.limitedQueue(): permits * row.work} {
		s.queue = queue
		stops = append(stops, s.serve(t, options, func(ctx context.Context) error {
			backoff.Sleep(ctx, work)
			return nil
		}).Stop)
	}
	return func() { concurrently(stops...) }
}

// clients is how many workflows of a workload are open concurrently. They keep a lock or a limit full while the sick
// worker has some of their activities.
const clients = 12

// lineUp holds the contended lock until release is called, and starts its clients. It adds clients until the third
// worker has taken three of their activities.
func (f *trio) lineUp(ctx context.Context, t *testing.T) (release func()) {
	t.Helper()
	lease := f.hold(ctx, t, f.queue)
	for n := 1; n <= clients || f.taken.of(thirdIdentity) < 3; n++ {
		f.addClient(contendedLock, calls{Lock: f.queue})
		if n >= clients {
			testinfra.EventuallyContext(ctx, t, "workers take the activities", func() bool { return f.taken.of("")+f.taken.of(thirdIdentity) >= n })
		}
	}
	return func() { must(t, lease.Release(ctx)) }
}

// untilPollsAreIdle waits until no permit of the queue limit is held. The first poll of a worker holds one for a second.
func (f *trio) untilPollsAreIdle(ctx context.Context, t *testing.T) {
	t.Helper()
	locks, err := f.plugin.Locks(ctx)
	must(t, err)
	isPermit := func(h locking.Held) bool { return h.Resource == f.limitedQueue() }
	testinfra.EventuallyContext(ctx, t, "no poll holds a permit", func() bool {
		held, err := locks.List(ctx)
		return err == nil && !slices.ContainsFunc(held, isPermit)
	})
}

// addClient starts a client that runs one workflow after the other.
func (f *trio) addClient(workload string, c calls) {
	f.clients.Go(func() {
		for f.load.Err() == nil {
			f.runOne(workload, c)
		}
	})
}

func (f *trio) runOne(workload string, c calls) {
	c.Options = attempts(unlimited)
	if workload == queueLimit {
		c.Options.TaskQueue = f.limitedQueue()
	}
	options := client.StartWorkflowOptions{ID: newID(), TaskQueue: f.queue, WorkflowExecutionTimeout: rowTimeout}
	run, err := f.client.ExecuteWorkflow(f.load, options, callActivities, c)
	if err == nil && run.Get(f.load, nil) == nil {
		f.completed.add(workload)
	}
}

func (f *trio) untilCompleted(ctx context.Context, t *testing.T, workload string, n int) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, fmt.Sprint(n, " workflows with ", workload, " have completed"), func() bool {
		return f.completed.of(workload) >= n
	})
}
