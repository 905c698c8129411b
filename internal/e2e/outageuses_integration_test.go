//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
)

// inOutage is what an activity with three attempts does during an outage.
type inOutage struct {
	text             string // starts its cell in the table of docs/outages.md
	waits, completes bool
	runsDuring, runs int // of its code: at most during the outage, and until it completes
}

var (
	waitsBeforeCode = inOutage{text: "waits before its code starts", waits: true, completes: true, runs: 1}
	waitsInCall     = inOutage{text: "waits inside the call", waits: true, completes: true, runsDuring: 1, runs: 1}
	retryWaits      = inOutage{text: "fails quickly", waits: true, completes: true, runsDuring: 1, runs: 2}
	continues       = inOutage{text: "continues without Redis", completes: true, runsDuring: 1, runs: 1}
	doesNotWait     = inOutage{text: "do not wait", runsDuring: 3}
)

// use is a way in which an activity uses the plugin's Redis.
type use struct {
	inGuide string // is in the first cell of its row
	want    inOutage
	call    useCall
	code    func(context.Context) error
}

type useCall struct {
	calls
	Limit, Hold string
	IsLocal     bool
}

func runUse(ctx workflow.Context, c useCall) error {
	switch {
	case c.IsLocal:
		options := workflow.LocalActivityOptions{StartToCloseTimeout: c.Options.StartToCloseTimeout, RetryPolicy: c.Options.RetryPolicy}
		return workflow.ExecuteLocalActivity(workflow.WithLocalActivityOptions(ctx, options), "act").Get(ctx, nil)
	case c.Hold != "":
		return interceptors.RunLocked(ctx, c.Hold, func(ctx workflow.Context) error { return callActivities(ctx, c.calls) })
	case c.Limit != "":
		ctx = interceptors.WithLimit(ctx, c.Limit, 1)
	}
	return callActivities(ctx, c.calls)
}

// cacheAndLockUses returns the uses of cached states and of the lock manager, by name.
func cacheAndLockUses(ctx context.Context, t *testing.T, s *setup) map[string]use {
	t.Helper()
	rdb, options, err := s.plugin.Redis(ctx)
	must(t, err)
	load := func(context.Context, string) (int, error) { return 1, nil }
	cache, err := redisstate.NewCache(rdb, redisstate.CacheOptions[int]{Kind: "row", Load: load}, options)
	must(t, err)
	t.Cleanup(func() { must(t, cache.Close()) })
	locks, err := s.plugin.Locks(ctx)
	must(t, err)

	const write, acquire = "a write of a [cached state]", "a lock that your code acquires"
	return map[string]use{
		"Cache.Get":  {inGuide: "a read of a cached state", want: continues, code: func(ctx context.Context) error { return onlyError(cache.Get(ctx, newID())) }},
		"Invalidate": {inGuide: write, want: retryWaits, code: func(ctx context.Context) error { return cache.Invalidate(ctx, newID()) }},
		"Change": {inGuide: write, want: retryWaits, code: func(ctx context.Context) error {
			return cache.Change(ctx, []string{newID()}, func(context.Context) (map[string]int, error) { return map[string]int{}, nil })
		}},
		"Commit": {inGuide: write, want: retryWaits, code: func(ctx context.Context) error {
			changes := cache.Changes()
			changes.Invalidate(newID())
			return changes.Commit(ctx, succeed)
		}},
		"Acquire": {inGuide: acquire, want: retryWaits, code: func(ctx context.Context) error {
			lease, err := locks.Acquire(ctx, newID())
			if err != nil {
				return fmt.Errorf("locking the order: %w", err)
			}
			return lease.Release(ctx)
		}},
		"compozy.LockManager": {inGuide: acquire, want: retryWaits, code: func(ctx context.Context) error {
			lock, err := compozy.NewLockManager[*compozy.Lock](locks, compozy.LockOptions{}).Acquire(ctx, newID(), locking.DefaultTTL)
			if err != nil {
				return err
			}
			return lock.Release(ctx)
		}},
	}
}

func allUses(ctx context.Context, t *testing.T, s *setup) map[string]use {
	t.Helper()
	rdb, _, err := s.plugin.Redis(ctx)
	must(t, err)
	counters, err := s.plugin.Counters(ctx)
	must(t, err)
	api := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(api.Close)
	saveConfig := func(ctx context.Context) error {
		return onlyError(activities.SaveConfigs(ctx, redisstate.Entry{ID: newID(), Value: 1}))
	}

	uses := cacheAndLockUses(ctx, t, s)
	for inGuide, call := range map[string]useCall{
		"[hold]": {Hold: newID()}, "a permit": {Limit: newID()}, "with a lock": {calls: calls{Lock: newID()}},
		"`Pause`": {calls: calls{Policy: needsRedis}}, "[config]": {calls: calls{Config: s.saveAnyConfig(ctx, t)}},
	} {
		uses[inGuide] = use{inGuide: inGuide, want: waitsBeforeCode, call: call, code: succeed}
	}
	for _, u := range []use{
		{inGuide: "config store", want: waitsInCall, code: saveConfig},
		{inGuide: "counter", want: waitsInCall, code: func(ctx context.Context) error { return onlyError(counters.Incr(ctx, "calls", 1)) }},
		{inGuide: "session", want: waitsInCall, code: func(ctx context.Context) error {
			session, err := activities.Session(ctx)
			if err != nil {
				return err
			}
			return session.Set(ctx, "step", 1)
		}},
		{inGuide: "transport", want: continues, code: func(ctx context.Context) error { return getThroughTransport(ctx, api.URL) }},
		{inGuide: "`Progress`", want: continues, code: func(ctx context.Context) error { return activities.Progress(ctx, "half") }},
		{inGuide: "local activities", want: doesNotWait, call: useCall{IsLocal: true}, code: saveConfig},
		{inGuide: "plain Redis client", want: doesNotWait, code: func(ctx context.Context) error { return rdb.Set(ctx, newID(), "", tight).Err() }},
	} {
		uses[u.inGuide] = u
	}

	commit := uses["Commit"].code
	uses["Pause off"] = use{want: doesNotWait, call: useCall{calls: calls{Policy: interceptors.Policy{Pause: interceptors.Off}}}, code: commit}
	uses["an error of its own"] = use{want: doesNotWait, code: func(context.Context) error { return errors.New("declined") }}
	uses["an ApplicationError of its own"] = use{want: doesNotWait, code: func(ctx context.Context) error {
		return temporal.NewApplicationErrorWithCause("not saved", interceptors.RedisUnavailable, commit(ctx))
	}}
	return uses
}

func getThroughTransport(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := new(temporalredis.Transport).RoundTrip(request)
	if err != nil {
		return err
	}
	return errors.Join(onlyError(io.Copy(io.Discard, response.Body)), response.Body.Close())
}

// useRuns runs a workflow for each use.
type useRuns struct {
	*setup
	uses      map[string]use
	workflows map[string]client.WorkflowRun
	codeRuns  counts
}

func serveUses(ctx context.Context, t *testing.T, s *setup, uses map[string]use) *useRuns {
	t.Helper()
	u := &useRuns{setup: s, uses: uses, workflows: make(map[string]client.WorkflowRun)}
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(runUse)
		register(r, "act", func(ctx context.Context) error {
			name := strings.TrimPrefix(activity.GetInfo(ctx).WorkflowExecution.ID, s.queue)
			u.codeRuns.add(name)
			return uses[name].code(ctx)
		})
	})
	s.untilReady(ctx, t)
	return u
}

// startInOutage starts the workflows, and returns when each of them waits or has ended.
func (u *useRuns) startInOutage(ctx context.Context, t *testing.T) {
	t.Helper()
	for name, use := range u.uses {
		if use.call.Options.RetryPolicy == nil {
			use.call.Options = attempts(3)
		}
		u.workflows[name] = u.startWith(ctx, t, client.StartWorkflowOptions{ID: u.queue + name}, runUse, use.call)
	}
	waiting := 0
	for name, use := range u.uses {
		if use.want.waits {
			waiting++
		} else {
			_ = u.workflows[name].Get(ctx, nil) // wantResults checks it
		}
	}
	testinfra.EventuallyContext(ctx, t, "the other activities wait", func() bool {
		for name, use := range u.uses {
			if got := u.codeRuns.of(name); got > use.want.runsDuring {
				t.Fatalf("%s: the code has run %d times during the outage; want %d", name, got, use.want.runsDuring)
			}
		}
		return u.hasMetric(t, fmt.Sprint("redis_activities_holding ", waiting))
	}, u.codeRuns.all)
}

func (u *useRuns) wantResults(ctx context.Context, t *testing.T) {
	t.Helper()
	for name, use := range u.uses {
		err := u.workflows[name].Get(ctx, nil)
		if got := u.codeRuns.of(name); (err == nil) != use.want.completes || (err == nil && got != use.want.runs) {
			t.Errorf("%s: got %d runs and the error %v; want %+v", name, got, err, use.want)
		}
	}
}

func TestEachUseOfRedisGoesThroughAnOutageAsTheGuideSays(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), redistest.Start(t)
	s := newSetup(t, server.URL(), withoutNearCache, withoutRedisRetries)
	u := serveUses(ctx, t, s, allUses(ctx, t, s))
	wantUsesInGuide(t, u.uses)

	admin := server.Client(t)
	must(t, admin.ConfigSet(ctx, "min-replicas-to-write", "1").Err())
	// Reads still succeed, so each connection has to notice the outage by its own probe.
	for _, name := range []string{"configs", "locks"} {
		down := fmt.Sprintf(`redis_health_state{client=%q,state="down"} 1`, name)
		testinfra.EventuallyContext(ctx, t, name+" is down", func() bool { return s.hasMetric(t, down) })
	}
	u.startInOutage(ctx, t)
	must(t, admin.ConfigSet(ctx, "min-replicas-to-write", "0").Err())
	u.wantResults(ctx, t)
}

func wantUsesInGuide(t *testing.T, uses map[string]use) {
	t.Helper()
	guide, err := os.ReadFile("../../docs/outages.md")
	must(t, err)
	rows := regexp.MustCompile(`(?m)^\| (.*) \| (.*) \|$`).FindAllStringSubmatch(string(guide), -1)[1:]
	tested := make(map[int]bool)
	for name, use := range uses {
		i := slices.IndexFunc(rows, func(row []string) bool {
			return strings.Contains(row[1], use.inGuide) && strings.HasPrefix(row[2], use.want.text)
		})
		if i < 0 {
			t.Fatalf("%s: the guide has no row with %q and %q", name, use.inGuide, use.want.text)
		}
		tested[i] = true
	}
	if len(tested) != len(rows) {
		t.Errorf("%d of the guide's %d rows are tested", len(tested), len(rows))
	}
}

func TestRetryRunsIfRedisIsHealthyOrItsLookupFails(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t)
	var seen counts
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if !is[*workflowservice.DescribeWorkflowExecutionRequest](request) {
			return nil
		}
		seen.add("lookups")
		return serviceerror.NewPermissionDenied("no", "")
	})
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if activity.GetInfo(ctx).Attempt == 1 {
			return redisstate.ErrUnavailable
		}
		return nil
	})
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(3)}))
	if seen.of("lookups") > 0 {
		t.Error("a worker with a healthy Redis has looked up the last failure")
	}
	s.cut(ctx, t)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(3)}))
	if seen.of("lookups") == 0 {
		t.Error("a worker without Redis has not looked up the last failure")
	}
}
