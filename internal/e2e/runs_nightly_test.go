//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// A client and two workers lose Redis at random, so their events arrive in any order.
func TestLiveStatusAgreesWithTemporalAfterRandomLifeCycles(t *testing.T) {
	t.Parallel()
	for i := range uint64(12) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			playLifeCycle(t, rand.New(rand.NewPCG(seed.Get(), i)))
		})
	}
}

func playLifeCycle(t *testing.T, random *rand.Rand) {
	ctx, id := testContext(t), newID()
	server := redistest.Shared(t)
	processes := make([]*cuttable, 3)
	for i := range processes {
		proxy := faultproxy.Start(t, server.Addr())
		processes[i] = &cuttable{proxy: proxy, setup: newSetup(t, "redis://"+proxy.Addr(), withoutRedisRetries)}
	}
	starter := processes[0]
	for _, p := range processes[1:] {
		p.queue = starter.queue
		p.startWorker(t, sdkworker.Options{}, registerChainOfRuns)
	}
	withSource, withoutSource := newSetup(t, server.URL()), newSetup(t, server.URL(), func(o *worker.Options) { o.DisableStatusSource = true })
	hub, err := withoutSource.plugin.Subscriber(ctx)
	must(t, err)
	overview := hub.Overview(ctx, notifier.OverviewOptions{})

	first := starter.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, chainOfRuns, 0, false)
	withoutSource.expectEndOf(ctx, t, first, nil)
	var last client.WorkflowRun
	for range 4 {
		if random.IntN(2) == 0 {
			processes[random.IntN(len(processes))].proxy.ResetCommands()
		}
		last = starter.startAgain(ctx, t, random, first)
		withSource.expectEndOf(ctx, t, last, worker.NewStatusSource(withSource.client, nil))
	}

	for _, i := range random.Perm(len(processes)) {
		processes[i].proxy.Heal()
		testinfra.EventuallyContext(ctx, t, "the events are sent", func() bool { return processes[i].plugin.Flush(ctx) == nil })
	}
	withoutSource.untilEndIsLogged(ctx, t, last)
	withoutSource.expectEndOf(ctx, t, last, nil)
	testinfra.EventuallyContext(ctx, t, "the list has the end of the last run", func() bool {
		return slices.ContainsFunc(overview.Summaries(), func(s *notifier.Summary) bool { return s.RunID == last.GetRunID() && s.Ended() })
	})
}

// startAgain uses the id of an ended run again, in a random way.
func (s *setup) startAgain(ctx context.Context, t *testing.T, random *rand.Rand, ended client.WorkflowRun) client.WorkflowRun {
	t.Helper()
	o := client.StartWorkflowOptions{ID: ended.GetID(), TaskQueue: s.queue}
	continues, fails := random.IntN(4), random.IntN(2) == 0
	switch random.IntN(5) {
	case 0:
		return s.resetToStart(ctx, t, ended)
	case 1:
		run, err := s.client.SignalWithStartWorkflow(ctx, o.ID, "go", nil, o, chainOfRuns, continues, fails)
		must(t, err)
		return run
	case 2:
		o.CronSchedule = "@every 1s"
		s.startWith(ctx, t, o, chainOfRuns, continues, fails)
		<-time.After(time.Duration(random.IntN(3000)) * time.Millisecond) // any moment of any run
		err := s.client.TerminateWorkflow(ctx, o.ID, "", "")
		// Continue-as-new drops the schedule, so such a workflow may have ended by itself.
		if hasEnded := continues > 0 && errors.As(err, new(*serviceerror.NotFound)); !hasEnded {
			must(t, err)
		}
		return s.client.GetWorkflow(ctx, o.ID, "")
	case 3:
		o.RetryPolicy = &temporal.RetryPolicy{InitialInterval: brief, MaximumAttempts: 2}
	}
	return s.startWith(ctx, t, o, chainOfRuns, continues, fails)
}

// silentSource is a Temporal server that does not respond.
type silentSource struct{}

func (silentSource) States(ctx context.Context, _ string) ([]notifier.Event, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestSubscriberGetsTheEndWhileTemporalIsSilent(t *testing.T) {
	t.Parallel()
	s, ctx := newSetup(t, redistest.Shared(t).URL()), testContext(t)
	s.startWorker(t, sdkworker.Options{}, registerChainOfRuns)
	s.expectEndOf(ctx, t, s.start(ctx, t, chainOfRuns, 0, false), silentSource{})
}
