//go:build integration && nightly

package e2e

import (
	"context"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// callWithLimit is callActivities under a limit.
func callWithLimit(ctx workflow.Context, permits int, c calls) error {
	return callActivities(interceptors.WithLimit(ctx, "provider", permits), c)
}

// occupancy counts the sections that run in all processes, and ends each after 4 to 8 s.
type occupancy struct {
	mu      sync.Mutex
	running map[entry]bool
	killed  int // the process id, or 0
	most    int
}

func watchOccupancy(ctx context.Context, t *testing.T, monitor *sectionMonitor) *occupancy {
	t.Helper()
	o := &occupancy{running: make(map[entry]bool)}
	random := rand.New(rand.NewPCG(seed.Get(), 0))
	ctx, stop := context.WithCancel(ctx)
	var sections sync.WaitGroup
	t.Cleanup(func() {
		stop()
		sections.Wait()
	})
	sections.Go(func() {
		for {
			select {
			case e := <-monitor.entered:
				lasts := 4*time.Second + time.Duration(random.Int64N(int64(4*time.Second)))
				sections.Go(func() { o.run(ctx, e, lasts) })
			case <-ctx.Done():
				return
			}
		}
	})
	return o
}

func (o *occupancy) run(ctx context.Context, e entry, lasts time.Duration) {
	o.mu.Lock()
	if e.pid != o.killed {
		o.running[e] = true
	}
	o.most = max(o.most, len(o.running))
	o.mu.Unlock()
	select {
	case <-time.After(lasts):
	case <-ctx.Done():
	}
	o.mu.Lock()
	delete(o.running, e)
	o.mu.Unlock()
	_, _ = e.conn.Write([]byte("done\n")) // fails if its process was killed
}

func (o *occupancy) count() (now, most int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.running), o.most
}

// killAHolder kills a process that runs a section, and returns how many it ran.
func (o *occupancy) killAHolder(t *testing.T, workers map[int]*os.Process) (sections int) {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	for e := range o.running {
		o.killed = e.pid // any one will do
	}
	if o.killed == 0 {
		t.Fatal("no section runs")
	}
	must(t, workers[o.killed].Kill())
	for e := range o.running {
		if e.pid == o.killed {
			delete(o.running, e)
			sections++
		}
	}
	return sections
}

// average returns the average number of sections in the next 8 s.
func (o *occupancy) average() float64 {
	const samples = 800
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	sum := 0
	for range samples {
		<-tick.C
		now, _ := o.count()
		sum += now
	}
	return float64(sum) / samples
}

// It is not parallel, because it measures how full the limit is: other tests would slow the Temporal server.
func TestLimitStaysFullAndHoldsThroughAKilledWorkerAndAnOutage(t *testing.T) {
	const (
		permits    = 20
		activities = 200
		outage     = 30 * time.Second
		fullWithin = 35 * time.Second
	)
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	server := redistest.Start(t)
	monitor := newMonitor(t)
	seen := watchOccupancy(ctx, t, monitor)
	s := newSetup(t, server.URL())
	s.startWorker(t, sdkworker.Options{LocalActivityWorkerOnly: true}, func(r sdkworker.Registry) { r.RegisterWorkflow(callWithLimit) })
	workers := make(map[int]*os.Process)
	for range 3 {
		process := workerProcess{RedisURL: server.URL(), Queue: s.queue, Monitor: monitor.addr, Slots: permits}.start(t)
		workers[process.Pid] = process
	}
	wantFull := func(after string) {
		t.Helper()
		began := time.Now()
		testinfra.EventuallyContext(ctx, t, "the limit is full after "+after, func() bool {
			now, _ := seen.count()
			return now >= permits
		})
		took := time.Since(began).Round(100 * time.Millisecond)
		average := seen.average()
		t.Logf("after %s: full in %v, then %.2f on average", after, took, average)
		if took > fullWithin || average < permits-1 {
			t.Errorf("want it full within %v, and at least %d on average", fullWithin, permits-1)
		}
	}

	run := s.start(ctx, t, callWithLimit, permits, calls{N: activities, Options: workflow.ActivityOptions{StartToCloseTimeout: 20 * time.Second}})
	wantFull("the start")

	held := seen.killAHolder(t, workers)
	t.Logf("killed a worker with %d permits", held)
	wantFull("the kill")

	must(t, server.Pause())
	<-time.After(outage)

	must(t, server.Resume())
	wantFull("the outage")

	must(t, run.Get(ctx, nil))
	if _, most := seen.count(); most != permits {
		t.Errorf("%d activities ran concurrently; want %d", most, permits)
	}
}
