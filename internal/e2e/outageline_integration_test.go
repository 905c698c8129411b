//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// masterFault makes a master unusable.
type masterFault func(context.Context, *testing.T, *redistest.Server) (repair func())

func dies(_ context.Context, t *testing.T, master *redistest.Server) func() {
	master.Kill()
	return func() { master.MustRestart(t) }
}

func rejectsWrites(ctx context.Context, t *testing.T, master *redistest.Server) func() {
	admin := master.ControlClient(t)
	must(t, admin.ConfigSet(ctx, "min-replicas-to-write", "9").Err())
	return func() { must(t, admin.ConfigSet(ctx, "min-replicas-to-write", "0").Err()) }
}

// startSteadyCluster starts a Cluster that does not fail over.
func startSteadyCluster(ctx context.Context, t *testing.T, options ...redistest.Option) *redistest.Cluster {
	t.Helper()
	cluster := redistest.StartCluster(t, options...)
	for _, node := range cluster.Nodes() {
		must(t, node.ControlClient(t).ConfigSet(ctx, "cluster-node-timeout", "600000").Err())
	}
	return cluster
}

// Keys on the three masters of a Cluster.
const onFirstMaster, onMiddleMaster, onLastMaster = "b", "c", "a"

func masterOf(ctx context.Context, t *testing.T, cluster *redistest.Cluster, key string) *redistest.Server {
	t.Helper()
	slot, err := cluster.Slot(ctx, key)
	must(t, err)
	master, _, err := cluster.Owner(ctx, slot)
	must(t, err)
	return master
}

// nameOn returns a new name whose lock or limit is on a master.
func nameOn(ctx context.Context, t *testing.T, cluster *redistest.Cluster, master *redistest.Server) string {
	t.Helper()
	for {
		if name := newID(); masterOf(ctx, t, cluster, name) == master {
			return name
		}
	}
}

// Promise: one-master-down
func TestLinesOnAnUnusableMasterWaitForRedis(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		fault     masterFault
		master    string
		ownClient bool
	}{
		"it dies":           {fault: dies, master: onLastMaster},
		"it rejects writes": {fault: rejectsWrites, master: onFirstMaster, ownClient: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			cluster := startSteadyCluster(ctx, t)
			healthy, failing := masterOf(ctx, t, cluster, onMiddleMaster), masterOf(ctx, t, cluster, test.master)
			s := newSetup(t, cluster.URL(), func(o *worker.Options) {
				o.FlushTimeout = 2 * time.Second // the first worker stops during the fault
				o.LockWait = time.Hour           // only that stop requeues the waiters, however long the setup takes
				if test.ownClient {
					own := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{healthy.Addr()}, ContextTimeoutEnabled: true})
					t.Cleanup(func() { _ = own.Close() })
					o.Redis.URL, o.Redis.Client = "", own
				}
			})
			first := s.serveLines(t)
			lock, limit := s.startLine(ctx, t, nameOn(ctx, t, cluster, failing), 0), s.startLine(ctx, t, nameOn(ctx, t, cluster, failing), 1)
			otherLock, otherLimit := s.startLine(ctx, t, nameOn(ctx, t, cluster, healthy), 0), s.startLine(ctx, t, nameOn(ctx, t, cluster, healthy), 1)
			holds := s.startLineOfHolds(ctx, t, nameOn(ctx, t, cluster, failing))
			all, affected := []heldLine{lock, limit, holds, otherLock, otherLimit}, []heldLine{lock, limit, holds}
			if test.master == onLastMaster { // it has the state of all limits
				affected = append(affected, otherLimit)
			}

			repair := test.fault(ctx, t, failing)
			s.untilWaiting(ctx, t, len(affected)*lineLength)
			first.Stop()
			repair()
			for _, line := range all {
				want := interceptors.LockContended
				if slices.Contains(affected, line) {
					want = interceptors.RedisUnavailable
				}
				s.untilAll(ctx, t, line.run, lineLength, func(a *pendingActivity) bool {
					return a.GetLastFailure().GetApplicationFailureInfo().GetType() == want
				})
			}
			s.serveLines(t)
			for _, line := range all {
				_ = line.lease.Release(ctx) // it may have been lost
				must(t, line.run.Get(ctx, nil))
			}
		})
	}
}

const lineLength = 3

// heldLine is a workflow whose activities wait for a lease of the test.
type heldLine struct {
	run   client.WorkflowRun
	lease *locking.Lease
}

// startLine starts a line for a lock, or for a limit of one permit.
func (s *setup) startLine(ctx context.Context, t *testing.T, name string, permits int) heldLine {
	t.Helper()
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	j, options := job{Name: "job", Lock: name}, []locking.Option(nil)
	if permits > 0 {
		j, options = job{Name: "job", Limits: map[string]int{name: permits}}, []locking.Option{locking.WithPlaces(permits)}
	}
	lease, err := locks.Acquire(ctx, name, options...)
	must(t, err)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: name}, runJobs, jobsLike(j, lineLength))
	s.untilAll(ctx, t, run, lineLength, isStarted)
	s.untilWaitsFor(ctx, t, run)
	return heldLine{run: run, lease: lease}
}

// startLineOfHolds starts a line of RunLocked calls.
func (s *setup) startLineOfHolds(ctx context.Context, t *testing.T, name string) heldLine {
	t.Helper()
	lease := s.hold(ctx, t, name)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: name}, lineOfHolds, name)
	s.untilAll(ctx, t, run, lineLength, isStarted)
	s.untilWaitsFor(ctx, t, run)
	return heldLine{run: run, lease: lease}
}

func lineOfHolds(ctx workflow.Context, name string) error {
	var results []error
	for range lineLength {
		workflow.Go(ctx, func(ctx workflow.Context) {
			err := interceptors.RunLocked(ctx, name, func(workflow.Context) error { return nil })
			results = append(results, err)
		})
	}
	if err := workflow.Await(ctx, func() bool { return len(results) == lineLength }); err != nil {
		return err
	}
	return errors.Join(results...)
}

func (s *setup) serveLines(t *testing.T) sdkworker.Worker {
	t.Helper()
	return s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(runJobs)
		r.RegisterWorkflow(lineOfHolds)
		register(r, "job", new(starts).note)
	})
}

// A worker without a permit polls for no task, so the waiters would time out if they were requeued after 11 s.
func TestWaitersKeepTheirTimeWhileTheMasterOfAQueueLimitIsUnusable(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	cluster := startSteadyCluster(ctx, t)
	failing := masterOf(ctx, t, cluster, onFirstMaster)
	queue, lock := nameOn(ctx, t, cluster, failing), idOnLastMaster(ctx, t, cluster)
	s := newSetup(t, cluster.URL(), func(o *worker.Options) { o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: 1}} })
	s.queue = queue
	s.serveJobs(t, sdkworker.Options{}, new(starts).note)
	lease := s.hold(ctx, t, lock)
	options := attempts(1)
	options.ScheduleToCloseTimeout = 3 * tight // the waits before and after the fault count against it
	run := s.start(ctx, t, runJobs, jobsLike(job{Name: "job", Lock: lock, Options: &options}, lineLength))
	s.untilAll(ctx, t, run, lineLength, hasWaited(2*time.Second)) // they have given up their permits

	repair := rejectsWrites(ctx, t, failing)
	must(t, lease.Release(ctx))
	<-time.After(options.ScheduleToCloseTimeout + time.Second)
	if waiting := s.pending(ctx, t, run, isStarted); len(waiting) == 0 || slices.ContainsFunc(waiting, pastAttempt(1)) {
		t.Errorf("got %v; want first attempts that still wait", waiting)
	}
	repair()
	must(t, run.Get(ctx, nil))
}
