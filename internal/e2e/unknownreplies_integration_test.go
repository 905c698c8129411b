//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// proxyError is an error reply that Redis itself never sends.
type proxyError struct{}

func (proxyError) Error() string { return "upstream failure" }
func (proxyError) RedisError()   {}

// flakyProxy is a hook that answers round trips with a proxyError.
type flakyProxy struct {
	fails    func(redis.Cmder) bool // gets the first command with a key
	executes bool                   // Redis gets those round trips all the same
}

func (p flakyProxy) pass(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	first := cmds[0]
	if first.Name() == "multi" {
		first = cmds[1]
	}
	if !p.fails(first) {
		return send(ctx, cmds)
	}
	if p.executes {
		_ = send(ctx, cmds)
	}
	for _, cmd := range cmds {
		cmd.SetErr(proxyError{})
	}
	return proxyError{}
}

func (p flakyProxy) setup(t *testing.T) *setup {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: redistest.Shared(t).Addr(), ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = client.Close() })
	client.AddHook(redistest.Hook(p.pass))
	return newSetup(t, "", withoutNearCache, func(o *worker.Options) {
		o.Redis.Client, o.Redis.Namespace = client, newID()
		o.ExternalPayloads.MinBytes = 4096
		o.LockTTL = 2 * testTimeout // so that a lock that is left behind shows
	})
}

// firstOfEachKind fails each script once, and each other command once for a key.
func firstOfEachKind() func(redis.Cmder) bool {
	var seen sync.Map
	return func(cmd redis.Cmder) bool {
		if text := fmt.Sprint(cmd.Args()...); !strings.Contains(text, "e2e-") || strings.Contains(text, "health") || cmd.Name() == "eval" {
			return false
		}
		_, isRepeated := seen.LoadOrStore(fmt.Sprint(cmd.Args()[:2]), true)
		return !isRepeated
	}
}

func useEverythingOnce(ctx workflow.Context, config redisstate.Ref) error {
	ctx = interceptors.WithConfig(workflow.WithActivityOptions(ctx, attempts(1)), config)
	act := func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(interceptors.WithLock(ctx, "lock"), "act", strings.Repeat("large", 1000)).Get(ctx, nil)
	}
	return errors.Join(act(ctx), interceptors.RunLocked(ctx, "hold", act))
}

func TestSporadicErrorsOfAProxyUseNoAttemptAndLoseNoEvent(t *testing.T) {
	t.Parallel()
	for name, executes := range map[string]bool{"the request is lost": false, "the reply is lost": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			fails := firstOfEachKind()
			var isFlaky, hasFailed atomic.Bool
			s := flakyProxy{executes: executes, fails: func(cmd redis.Cmder) bool {
				if !isFlaky.Load() || !fails(cmd) {
					return false
				}
				hasFailed.Store(true)
				return true
			}}.setup(t)
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				r.RegisterWorkflow(useEverythingOnce)
				register(r, "act", func(ctx context.Context, _ string) error {
					session, err := activities.Session(ctx)
					if err != nil {
						return err
					}
					return session.Set(ctx, "name", "value")
				})
			})
			isFlaky.Store(true)
			run := s.start(ctx, t, useEverythingOnce, s.saveAnyConfig(ctx, t))
			must(t, run.Get(ctx, nil))
			isFlaky.Store(false)
			if !hasFailed.Load() {
				t.Error("the proxy has failed no request")
			}
			wantAllEventsOfTwoCalls(t, s.events(ctx, t, run.GetID()))
		})
	}
}

// wantAllEventsOfTwoCalls checks the events of useEverythingOnce.
func wantAllEventsOfTwoCalls(t *testing.T, events []notifier.Event) {
	t.Helper()
	seen := make(map[notifier.Status]int)
	for _, ev := range events {
		if ev.Kind == notifier.KindGap {
			t.Errorf("got the event %+v; want no gap", ev)
		}
		if ev.TaskID == "act" {
			seen[ev.Status]++
		}
	}
	// Both the attempt and the workflow publish an activity's SUCCESS.
	for status, want := range map[notifier.Status]int{notifier.StatusPending: 2, notifier.StatusRunning: 2, notifier.StatusSuccess: 4} {
		if seen[status] != want {
			t.Errorf("the two activities have %d events with the status %s; want %d", seen[status], status, want)
		}
	}
}

func TestRepeatedErrorsOfAProxyDoNotMakeAConfigUnusable(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	var failures, attempt atomic.Int32
	s := flakyProxy{fails: func(cmd redis.Cmder) bool {
		return cmd.Name() == "pttl" && strings.Contains(fmt.Sprint(cmd.Args()...), "the-prompt") && failures.Add(-1) >= 0
	}}.setup(t)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		attempt.Store(activity.GetInfo(ctx).Attempt)
		return nil
	})
	config := s.save(ctx, t, redisstate.Entry{ID: "the-prompt", Value: "any"})[0]
	failures.Store(1 + rediserr.MaxUnknownRetries)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(2), Config: config}))
	if got := attempt.Load(); got != 2 {
		t.Errorf("the code ran in attempt %d; want 2", got)
	}
}

func TestACounterIsNotRetriedAfterAnErrorOfAProxy(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := flakyProxy{executes: true, fails: func(cmd redis.Cmder) bool { return cmd.Name() == "hincrby" }}.setup(t)
	counters, err := s.plugin.Counters(ctx)
	must(t, err)
	if _, err := counters.Incr(ctx, "calls", 1); !errors.Is(err, redisstate.ErrOutcomeUnknown) {
		t.Errorf("got %v; want ErrOutcomeUnknown", err)
	}
	now, err := counters.Snapshot(ctx)
	must(t, err)
	if got := now.Counters["calls"]; got != 1 {
		t.Errorf("the counter is %d; want 1", got)
	}
}
