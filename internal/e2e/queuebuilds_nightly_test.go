//go:build integration && nightly

package e2e

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/worker"
)

// Temporal gives the tasks of a pinned build only to its workers, so those of another build poll in vain. If
// their polls kept permits, each would have one for the minute that a poll lasts.
//
// The speed is logged, beside that of the same build alone.
func TestQueueLimitIsNotKeptByAnIdlePinnedBuild(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const limit, n = 5, 120 // over a minute, so that the idle build polls again
	alone := limitedWorkers(t, 1, worker.Limit{Concurrency: limit})[0]
	builds := limitedWorkers(t, 2, worker.Limit{Concurrency: limit})
	busy, idle := builds[0], builds[1]
	var besideIdle, byItself pace
	runs := []client.WorkflowRun{byItself.start(ctx, t, alone, n), besideIdle.start(ctx, t, busy, n)}
	isFull := func() bool { return besideIdle.running.Load() == limit }
	testinfra.EventuallyContext(ctx, t, "the busy build has all permits", isFull)

	polls := countRequests[*workflowservice.PollActivityTaskQueueRequest](t, idle)
	idle.serveJobs(t, pinnedTo(idle, "idle"), func(context.Context, string) error {
		t.Error("the idle build got an activity")
		return nil
	})
	testinfra.EventuallyContext(ctx, t, "the idle build polls", func() bool { return polls.Load() > 0 })
	idleSince := time.Now()
	testinfra.EventuallyContext(ctx, t, "the busy build has all permits again", isFull)
	if took := time.Since(idleSince); took > 45*time.Second {
		t.Errorf("the busy build had all permits again after %v; want them long before the idle poll ends", took)
	}
	for _, run := range runs {
		must(t, run.Get(ctx, nil))
	}
	t.Logf("%d activities of 3 s took %v beside an idle build, and %v alone: %.1f %% of the speed",
		n, besideIdle.took(), byItself.took(), 100*byItself.took().Seconds()/besideIdle.took().Seconds())
}

func pinnedTo(s *setup, build string) sdkworker.Options {
	return sdkworker.Options{DeploymentOptions: sdkworker.DeploymentOptions{
		UseVersioning:             true,
		Version:                   sdkworker.WorkerDeploymentVersion{DeploymentName: s.queue, BuildID: build},
		DefaultVersioningBehavior: workflow.VersioningBehaviorPinned,
	}}
}

// pace times the activities of a build.
type pace struct {
	running     atomic.Int32
	first, last atomic.Pointer[time.Time]
}

// start starts a worker of a build, and a workflow with n activities that is pinned to it.
func (p *pace) start(ctx context.Context, t *testing.T, s *setup, n int) client.WorkflowRun {
	t.Helper()
	options := pinnedTo(s, "busy")
	s.serveJobs(t, options, func(context.Context, string) error {
		p.first.CompareAndSwap(nil, new(time.Now()))
		p.running.Add(1)
		<-time.After(3 * time.Second)
		p.running.Add(-1)
		p.last.Store(new(time.Now()))
		return nil
	})
	version := options.DeploymentOptions.Version
	s.untilRegistered(ctx, t, version)
	pinned := client.StartWorkflowOptions{ID: newID(), VersioningOverride: &client.PinnedVersioningOverride{Version: version}}
	once := attempts(1)
	once.StartToCloseTimeout = testTimeout
	return s.startWith(ctx, t, pinned, runJobs, jobsLike(job{Name: "call", Options: &once}, n))
}

func (p *pace) took() time.Duration {
	return p.last.Load().Sub(*p.first.Load()).Round(time.Millisecond)
}

func TestNewBuildIsRegisteredDuringAPause(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]
	must(t, s.plugin.PauseLimit(ctx, worker.LimitID{Kind: worker.QueueLimit, Name: s.queue}, worker.LimitChange{By: "alex"}))
	options := pinnedTo(s, "fix")
	s.serveJobs(t, options, func(context.Context, string) error { return nil })
	s.untilRegistered(ctx, t, options.DeploymentOptions.Version)
}

func TestNewBuildIsRegisteredDuringAnOutage(t *testing.T) {
	t.Parallel()
	ctx, queue := testContext(t), newID()
	c := newCuttable(t, limitingQueue(queue, 1))
	c.queue = queue
	c.proxy.ResetCommands()
	options := pinnedTo(c.setup, "fix")
	c.serveJobs(t, options, func(context.Context, string) error { return nil })
	c.untilRegistered(ctx, t, options.DeploymentOptions.Version)
}

// untilRegistered waits until Temporal knows the workflow and the activity task queue of a build. It accepts no
// build as the current version that lacks one of the last version's.
func (s *setup) untilRegistered(ctx context.Context, t *testing.T, version sdkworker.WorkerDeploymentVersion) {
	t.Helper()
	deployment := s.client.WorkerDeploymentClient().GetHandle(version.DeploymentName)
	testinfra.EventuallyContext(ctx, t, "Temporal knows both task queues of the build", func() bool {
		<-time.After(500 * time.Millisecond) // the server limits the rate of these requests
		described, err := deployment.DescribeVersion(ctx, client.WorkerDeploymentDescribeVersionOptions{BuildID: version.BuildID})
		return err == nil && len(described.Info.TaskQueuesInfos) >= 2
	})
}
