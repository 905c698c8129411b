//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// job is one activity of runJobs.
type job struct {
	Name     string
	Lock     string
	Limits   map[string]int
	Priority int
	Options  *workflow.ActivityOptions // nil: one attempt
}

// jobsLike returns n jobs like j, with numbers after its name.
func jobsLike(j job, n int) (jobs []job) {
	for i := range n {
		numbered := j
		numbered.Name = fmt.Sprint(j.Name, i)
		jobs = append(jobs, numbered)
	}
	return jobs
}

// runJobs is a workflow that runs its jobs concurrently.
func runJobs(ctx workflow.Context, jobs []job) (err error) {
	var results []workflow.Future
	for _, j := range jobs {
		results = append(results, workflow.ExecuteActivity(withJob(ctx, j), "job", j.Name))
	}
	for _, result := range results {
		err = errors.Join(err, result.Get(ctx, nil))
	}
	return err
}

func withJob(ctx workflow.Context, j job) workflow.Context {
	options := attempts(1)
	if j.Options != nil {
		options = *j.Options
	}
	options.Priority.PriorityKey = j.Priority
	ctx = interceptors.WithTask(workflow.WithActivityOptions(ctx, options), j.Name)
	if j.Lock != "" {
		ctx = interceptors.WithLock(ctx, j.Lock)
	}
	for _, name := range slices.Sorted(maps.Keys(j.Limits)) { //workflowcheck:ignore
		ctx = interceptors.WithLimit(ctx, name, j.Limits[name])
	}
	return ctx
}

func (s *setup) serveJobs(t *testing.T, o sdkworker.Options, code func(ctx context.Context, name string) error) sdkworker.Worker {
	t.Helper()
	return s.startWorker(t, o, func(r sdkworker.Registry) {
		r.RegisterWorkflow(runJobs)
		register(r, "job", code)
	})
}

// starts is code that notes the order in which jobs start.
type starts struct {
	mu    sync.Mutex
	names []string
}

func (s *starts) note(_ context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.names = append(s.names, name)
	return nil
}

func (s *starts) all() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.names)
}

// payment is an activity that names what it needs.
type payment struct {
	Customer string // "": no lock
	Limit    int    // of the provider; 0: none
}

// overlaps counts the payments that run concurrently. Each waits until enough have overlapped.
type overlaps struct {
	enough  int
	reached chan struct{} // closed when enough run concurrently

	mu         sync.Mutex
	all        gauge
	byCustomer map[string]gauge
}

func (o *overlaps) add(change int, customer string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	mostBefore := o.all.most
	o.all = o.all.plus(change)
	o.byCustomer[customer] = o.byCustomer[customer].plus(change)
	if mostBefore < o.enough && o.all.most == o.enough {
		close(o.reached)
	}
}

func (o *overlaps) charge(ctx context.Context, p payment) error {
	o.add(+1, p.Customer)
	defer o.add(-1, p.Customer)
	select {
	case <-o.reached:
		<-time.After(20 * time.Millisecond) // so that an overlap would show
		return nil
	case <-ctx.Done():
		return fmt.Errorf("fewer than %d activities run concurrently", o.enough)
	}
}

// gauge is a number of running payments, and its highest value.
type gauge struct{ now, most int }

func (g gauge) plus(change int) gauge {
	return gauge{now: g.now + change, most: max(g.most, g.now+change)}
}

func newOverlaps(enough int) *overlaps {
	return &overlaps{enough: enough, reached: make(chan struct{}), byCustomer: map[string]gauge{}}
}

// limitedWorkers returns the setups of workers that share a task queue with a limit. Each has a plugin of its own.
func limitedWorkers(t *testing.T, workers int, limit worker.Limit) (all []*setup) {
	t.Helper()
	queue, server := newID(), redistest.Shared(t)
	for range workers {
		s := newSetup(t, server.URL(), func(o *worker.Options) { o.QueueLimits = map[string]worker.Limit{queue: limit} })
		s.queue = queue
		all = append(all, s)
	}
	return all
}
