//go:build integration && nightly

package e2e

import (
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestRateOfAQueueLimitCountsNoRequeues(t *testing.T) {
	t.Parallel()
	ctx, queue := testContext(t), newID()
	s := newSetup(t, redistest.Start(t).URL(), limitingQueue(queue, 10), waitingForLocks(brief), requeueingAfter(brief))
	s.queue = queue
	s.serveJobs(t, sdkworker.Options{}, new(starts).note)
	s.hold(ctx, t, "stuck")
	s.start(ctx, t, runJobs, jobsLike(job{Name: "requeued", Lock: "stuck"}, 3))

	rates := make(map[string]float64)
	testinfra.EventuallyContext(ctx, t, "both rates are known", func() bool {
		<-time.After(time.Second) // a rate needs starts at different times
		must(t, s.run(ctx, t, runJobs, []job{{Name: "call", Limits: map[string]int{"tenant": 1}}}))
		all, err := s.plugin.Limits(ctx)
		must(t, err)
		for _, limit := range all {
			rates[limit.Name] = limit.StartsPerMinute
		}
		return rates["tenant"] > 0 && rates[queue] > 0
	})
	if rates[queue] > 1.5*rates["tenant"] {
		t.Errorf("got the rates %v; want the same for the queue as for its only tenant that runs", rates)
	}
}
