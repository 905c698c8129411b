//go:build integration

package e2e

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// Workflows and activities share the task queue here, so the server offers eager activities.
//
// Promise: backlog-in-temporal
func TestQueueLimitLeavesTheBacklogInTemporal(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const limit, n = 3, 30
	all := limitedWorkers(t, 2, worker.Limit{Concurrency: limit})
	seen := newOverlaps(limit)
	open := make(chan struct{})
	// The server can lose a task that it hands directly to an open poll, if recording that takes a second. So the
	// polls wait until the tasks are in the backlog.
	inBacklog := make(chan struct{})
	var extra atomic.Int32
	for _, s := range all {
		s.beforeRequests(t, func(ctx context.Context, r any) error {
			if is[*workflowservice.PollActivityTaskQueueRequest](r) {
				select {
				case <-inBacklog:
				case <-ctx.Done():
				}
			}
			if is[*workflowservice.UpdateActivityOptionsRequest](r) || is[*workflowservice.RespondActivityTaskFailedRequest](r) {
				extra.Add(1)
			}
			return nil
		})
		s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error {
			<-open
			return seen.charge(ctx, payment{})
		})
	}

	options := attempts(1)
	options.StartToCloseTimeout = 10 * time.Minute
	run := all[0].start(ctx, t, runJobs, jobsLike(job{Name: "call", Options: &options}, n))
	source := worker.NewStatusSource(all[0].client, nil)
	testinfra.EventuallyContext(ctx, t, "all tasks are in the backlog", func() bool {
		<-time.After(100 * time.Millisecond) // the server limits these queries
		count, _, err := source.Backlog(ctx, client.DefaultNamespace, all[0].queue)
		return err == nil && count >= n
	})
	close(inBacklog)
	all[0].untilAll(ctx, t, run, limit, hasWaited(time.Second))
	// Polls that were idle for a second have no permit, and may have got a task.
	if taken := len(all[0].pending(ctx, t, run, isStarted)); taken > limit*(1+len(all)) {
		t.Errorf("the workers have taken %d of %d tasks behind a limit of %d", taken, n, limit)
	}
	close(open)
	must(t, run.Get(ctx, nil))
	if seen.all.most != limit || extra.Load() > 0 {
		t.Errorf("%d activities ran concurrently, with %d extra requests; want %d, and none", seen.all.most, extra.Load(), limit)
	}
}

func TestQueueLimitIsReleasedWhenAResultIsPending(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]
	tokens := make(chan []byte, 2)
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error {
		tokens <- activity.GetInfo(ctx).TaskToken
		return activity.ErrResultPending
	})
	run := s.start(ctx, t, runJobs, jobsLike(job{Name: "async"}, 2))
	testinfra.EventuallyContext(ctx, t, "both have run", func() bool { return len(tokens) == 2 })
	must(t, errors.Join(s.client.CompleteActivity(ctx, <-tokens, nil, nil), s.client.CompleteActivity(ctx, <-tokens, nil, nil)))
	must(t, run.Get(ctx, nil))
}

// Promise: nothing-starts-in-debt
func TestSpendAndBackoffDelayAllWorkers(t *testing.T) {
	t.Parallel()
	const delay, tokensPerSecond = 2 * time.Second, 1000
	backoff := func(ctx context.Context) error { return activities.Backoff(ctx, delay) }
	for name, test := range map[string]struct {
		isNamed bool
		call    func(context.Context) error
	}{
		"Spend beyond the burst of 10 s": {call: func(ctx context.Context) error { return activities.Spend(ctx, 12*tokensPerSecond) }},
		"Backoff of a queue limit":       {call: backoff},
		"Backoff of WithLimit":           {call: backoff, isNamed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			all := limitedWorkers(t, 3, worker.Limit{Concurrency: 1, TokensPerMinute: 60 * tokensPerSecond})
			limit := all[0].queue
			next := job{Name: "next", Options: new(attempts(withSpare))}
			if test.isNamed {
				next.Limits = map[string]int{limit: 1}
				for _, s := range all {
					s.queue = newID() // so that each worker gets some of the activities
				}
			}
			allWait, proceed := context.WithCancel(ctx)
			defer proceed()
			var calledAt atomic.Pointer[time.Time]
			for _, s := range all {
				s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error {
					now := time.Now()
					if calledAt.CompareAndSwap(nil, &now) {
						<-allWait.Done()
						calledAt.Store(new(time.Now()))
						return test.call(ctx)
					}
					if after := now.Sub(*calledAt.Load()); after < delay-10*time.Millisecond {
						t.Errorf("an activity started after %v; want %v", after, delay)
					}
					return nil
				})
			}
			var runs []client.WorkflowRun
			for _, s := range all {
				runs = append(runs, s.start(ctx, t, runJobs, jobsLike(next, 4)))
			}
			testinfra.EventuallyContext(ctx, t, "all workers wait for the permit", func() bool {
				held := all[0].heldAs(ctx, t, limit)
				return calledAt.Load() != nil && len(held) == 1 && held[0].Waiters >= len(all)
			})
			proceed()
			for _, run := range runs {
				must(t, run.Get(ctx, nil))
			}
		})
	}
}

func TestSpendAndBackoffFailOutsideALimitAndAreLoggedOnce(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	var log telemetrytest.Log
	s := newSetup(t, redistest.Shared(t).URL(), func(o *worker.Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, name string) error {
		if err := activities.Spend(ctx, 1); !errors.Is(err, activities.ErrNoLimit) {
			t.Errorf("%s: got %v from Spend; want ErrNoLimit", name, err)
		}
		if err := activities.Backoff(ctx, 0); errors.Is(err, activities.ErrNoLimit) != (name == "lock") {
			t.Errorf("%s: got %v from Backoff", name, err)
		}
		return nil
	})
	options := new(attempts(withSpare))
	must(t, s.run(ctx, t, runJobs, []job{
		{Name: "lock", Lock: s.queue, Options: options}, {Name: "limit", Limits: map[string]int{s.queue: 1}, Options: options},
	}))
	if lines := logLines(&log, "no queue limit.*"+s.queue); len(lines) != 1 {
		t.Errorf("got the log lines %q; want one that names the task queue", lines)
	}
}

func TestQueueLimitWorksWithTemporalsRate(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const limit, perSecond, n = 8, 8, 32
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: limit})[0]
	started := make(chan time.Time, n)
	s.serveJobs(t, sdkworker.Options{TaskQueueActivitiesPerSecond: perSecond}, func(context.Context, string) error {
		started <- time.Now()
		return nil
	})
	must(t, s.run(ctx, t, runJobs, jobsLike(job{Name: "call", Options: new(attempts(withSpare))}, n)))
	var all []time.Time
	for range n {
		all = append(all, <-started)
	}
	took := slices.MaxFunc(all, time.Time.Compare).Sub(slices.MinFunc(all, time.Time.Compare))
	if atLeast := (n - 2*perSecond) * time.Second / perSecond; took < atLeast { // the server allows a burst
		t.Errorf("%d activities started within %v; want at least %v", n, took, atLeast)
	}
}
