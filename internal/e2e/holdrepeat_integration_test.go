//go:build integration

package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

// lostHold acquires a hold for a run that has no worker yet, as if Temporal had lost that part of its history.
func (s *setup) lostHold(ctx context.Context, t *testing.T, run client.WorkflowRun, h holding, number string) (release func()) {
	t.Helper()
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	var options []locking.Option
	if h.Permits > 0 {
		options = append(options, locking.WithPlaces(h.Permits))
	}
	lease, err := locks.Acquire(ctx, h.Name, options...)
	must(t, err)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", "default", run.GetID(), run.GetRunID(), number))
	claim := hold.Claim{Name: h.Name, ID: base64.RawURLEncoding.EncodeToString(sum[:16])}
	grant, err := private.Of(locks).Keep(ctx, lease, claim, hold.Run{Namespace: "default", WorkflowID: run.GetID(), RunID: run.GetRunID()})
	must(t, err)
	return func() { must(t, private.Of(locks).Release(ctx, claim, grant)) }
}

func withLockMasters(masters ...*redistest.Server) option {
	return func(o *worker.Options) {
		o.LockQuarantine = -1
		for _, master := range masters {
			o.LockURLs = append(o.LockURLs, master.URL())
		}
	}
}

func TestRepeatedHoldIsAcquiredAgainAndOutlastsTheOldRelease(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ permits, masters int }{"a lock": {}, "a limit": {permits: 1}, "lock masters": {masters: 3}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			var masters []*redistest.Server
			for range test.masters {
				masters = append(masters, redistest.Start(t))
			}
			s := newSetup(t, redistest.Shared(t).URL(), withLockMasters(masters...))
			h := holding{Name: s.queue, Permits: test.permits, Pauses: true}
			run := s.start(ctx, t, holdSteps, h)
			releaseFirst := s.lostHold(ctx, t, run, h, "1")
			releaseFirst()
			releaseSecond := s.lostHold(ctx, t, run, h, "1+")
			releaseSecond()

			var isInside atomic.Bool
			s.serveHolds(t, sdkworker.Options{}, func(context.Context) error { isInside.Store(true); return nil })
			testinfra.Eventually(t, "the workflow is inside its hold", isInside.Load)
			releaseFirst()
			releaseSecond()
			if held := s.heldAs(ctx, t, h.Name); len(held) != 1 {
				t.Errorf("got the locks %+v after late releases; want that of the workflow", held)
			}
			s.resume(ctx, t, run)
			must(t, run.Get(ctx, nil))
			testinfra.Eventually(t, "all masters have released the hold", func() bool { return len(s.heldAs(ctx, t, h.Name)) == 0 })
		})
	}
}

func TestRepeatedHoldCompletesAReleaseThatReachedOneMaster(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	masters := []*redistest.Server{redistest.Start(t), redistest.Start(t), redistest.Start(t)}
	s := newSetup(t, redistest.Shared(t).URL(), withLockMasters(masters...))
	masters[2].Kill() // so that each majority includes the first master
	h := holding{Name: s.queue}
	run := s.start(ctx, t, holdSteps, h)
	s.lostHold(ctx, t, run, h, "1")
	first := masters[0].Client(t)
	must(t, first.Del(ctx, first.Keys(ctx, "*:lock:*").Val()[0]).Err())
	must(t, first.Set(ctx, first.Keys(ctx, "*:hold:*").Val()[0], "ended:", time.Hour).Err())

	s.serveHolds(t, sdkworker.Options{}, succeed)
	must(t, run.Get(ctx, nil))
}

func TestCanceledHoldIsReleasedWhileTheLockMastersDisagree(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	masters := []*redistest.Server{redistest.Start(t), redistest.Start(t), redistest.Start(t)}
	s := newSetup(t, redistest.Shared(t).URL(), withLockMasters(masters...))
	masters[2].Kill()
	h := holding{Name: s.queue}
	run := s.start(ctx, t, holdSteps, h)
	s.lostHold(ctx, t, run, h, "1")
	must(t, masters[0].Client(t).FlushAll(ctx).Err())

	s.serveHolds(t, sdkworker.Options{}, succeed)
	s.untilAll(ctx, t, run, 1, isStarted)
	must(t, s.client.CancelWorkflow(ctx, run.GetID(), ""))
	if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
}

func TestRepeatedHoldFailsOnlyIfAnOldHoldOfItsRunBlocksIt(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		permits                                int
		isNew, isOther, notAgain, hasNewHolder bool
		waits, fails                           bool
	}{
		"a lock":               {fails: true},
		"a full limit":         {permits: 1, fails: true},
		"a free permit":        {permits: 2},
		"a limit that moves":   {permits: 2, hasNewHolder: true, waits: true},
		"a new hold":           {isNew: true, waits: true},
		"another run":          {isOther: true, waits: true},
		"nothing was repeated": {notAgain: true, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, server := testContext(t), redistest.Start(t)
			s := newSetup(t, server.URL())
			h := holding{Name: s.queue, Permits: test.permits}
			run := s.start(ctx, t, holdSteps, h)
			if !test.notAgain {
				s.lostHold(ctx, t, run, h, "1")()
			}
			holder := run
			if test.isOther {
				holder = newPlainSetup(t).start(ctx, t, holdSteps, h)
			}
			release := s.lostHold(ctx, t, holder, h, "2")
			if !test.isNew {
				backdateHold(ctx, t, server.Client(t))
			}
			if test.hasNewHolder {
				s.lostHold(ctx, t, run, h, "3")
			}

			s.serveHolds(t, sdkworker.Options{}, succeed)
			if test.waits {
				s.untilWaitsFor(ctx, t, run)
				release()
			}
			if err := run.Get(ctx, nil); test.fails {
				wantLeaseLost(t, err)
			} else {
				must(t, err)
			}
		})
	}
}

func TestRepeatedHoldIgnoresAnOldHoldOnOneOfThreeMasters(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	masters := []*redistest.Server{redistest.Start(t), redistest.Start(t), redistest.Start(t)}
	s := newSetup(t, redistest.Shared(t).URL(), withLockMasters(masters...))
	h := holding{Name: s.queue}
	run := s.start(ctx, t, holdSteps, h)
	for i, master := range masters {
		single := newSetup(t, master.URL())
		single.lostHold(ctx, t, run, h, "1")()
		if i == 0 { // this master has missed the release of the run's next hold
			single.lostHold(ctx, t, run, h, "2")
			backdateHold(ctx, t, master.Client(t))
		}
	}

	s.serveHolds(t, sdkworker.Options{}, succeed)
	must(t, run.Get(ctx, nil))
}

// backdateHold makes the only lock or permit of a server a minute old.
func backdateHold(ctx context.Context, t *testing.T, server *redis.Client) {
	t.Helper()
	key := append(server.Keys(ctx, "*:lock:*").Val(), server.Keys(ctx, "*:limit:*").Val()...)[0]
	at := fmt.Sprint(`"at":`, time.Now().Add(-time.Minute).UnixMicro())
	must(t, server.Set(ctx, key, regexp.MustCompile(`"at":\d+`).ReplaceAllString(server.Get(ctx, key).Val(), at), time.Hour).Err())
}

// A worker that may not ask Temporal cannot tell a repeated hold from that of a canceled workflow.
func TestRepeatedHoldNeedsTheConfirmationOfTemporal(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	var log telemetrytest.Log
	s := newSetup(t, redistest.Shared(t).URL(), func(o *worker.Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	var heartbeats atomic.Int32
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if is[*workflowservice.RecordActivityTaskHeartbeatRequest](request) {
			heartbeats.Add(1)
		}
		if is[*workflowservice.DescribeWorkflowExecutionRequest](request) {
			return status.Error(codes.PermissionDenied, "no")
		}
		return nil
	})
	h := holding{Name: s.queue, Pauses: true}
	run := s.start(ctx, t, holdSteps, h)
	s.lostHold(ctx, t, run, h, "1")()
	s.serveHolds(t, sdkworker.Options{}, succeed)
	testinfra.Eventually(t, "the attempt waits for a cancellation", func() bool { return heartbeats.Load() >= 2 })
	if held := s.heldAs(ctx, t, h.Name); len(held) > 0 || logLines(&log, "repeats a hold") == nil {
		t.Errorf("got the locks %+v and the log %q; want no lock, and a warning", held, log.String())
	}
}
