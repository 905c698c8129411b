//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// scenario is an activity, with the behavior of the user's code in each attempt.
type scenario struct {
	behavior        []string // by attempt; the last one repeats. See (*recording).behave
	attempts        int32
	nonRetryable    []string      // NonRetryableErrorTypes
	startToClose    time.Duration // start-to-close timeout
	scheduleToClose time.Duration // schedule-to-close timeout
	heartbeat       time.Duration // heartbeat timeout
	outagesAfter    []int         // after which attempts Redis goes down; 0 is before the first
}

// In the scenarios, timeouts that must not expire are long. Those that must expire still leave time for
// the rest of an attempt on a busy machine.
var scenarios = map[string]scenario{
	"Compozy's own options": {
		behavior: []string{"plain", "ok"},
		attempts: 3, startToClose: 300 * time.Second, scheduleToClose: 360 * time.Second,
		outagesAfter: []int{0, 1},
	},
	"three failures": {
		behavior: []string{"plain", "wrapped", "typed"},
		attempts: 3, startToClose: 30 * time.Second,
		outagesAfter: []int{0, 2},
	},
	"unlimited": {
		behavior:     []string{"plain", "plain", "plain", "ok"},
		startToClose: 30 * time.Second,
		outagesAfter: []int{0, 3},
	},
	"a delay that the user chose": {
		behavior: []string{"delayed", "delayed", "ok"},
		attempts: 3, startToClose: 30 * time.Second,
		outagesAfter: []int{1},
	},
	"a non-retryable error": {
		behavior: []string{"plain", "never"},
		attempts: 3, startToClose: 30 * time.Second,
		outagesAfter: []int{0, 1},
	},
	"a panic, then success": {
		behavior: []string{"panic", "ok"},
		attempts: 3, startToClose: 30 * time.Second,
		outagesAfter: []int{0, 1},
	},
	"a timeout, then success": {
		behavior: []string{"late", "ok"},
		attempts: 2, startToClose: 5 * time.Second,
		outagesAfter: []int{0, 1},
	},
	"ignored timeouts": {
		behavior: []string{"stuck"},
		attempts: 2, startToClose: 5 * time.Second,
		outagesAfter: []int{0},
	},
	"a non-retryable timeout": {
		behavior:     []string{"late"},
		nonRetryable: []string{"TemporalTimeout:StartToClose"}, startToClose: 5 * time.Second,
		outagesAfter: []int{0},
	},
	"schedule-to-close ends before a retry": {
		behavior:     []string{"plain", "late"},
		startToClose: 20 * time.Second, scheduleToClose: 20 * time.Second,
		outagesAfter: []int{0},
	},
	"schedule-to-close ends in an attempt": {
		behavior:        []string{"late"},
		scheduleToClose: 6 * time.Second,
		outagesAfter:    []int{0},
	},
	"heartbeat details": {
		behavior:     []string{"heartbeat one", "plain", "heartbeat two", "ok"},
		startToClose: 30 * time.Second, heartbeat: 20 * time.Second,
		outagesAfter: []int{0, 1, 2, 3},
	},
	"missing heartbeats": {
		behavior: []string{"late", "ok"},
		attempts: 2, startToClose: 30 * time.Second, heartbeat: 5 * time.Second,
		outagesAfter: []int{0},
	},
}

// attemptsPerOutage is the number of attempts that find Redis down before it comes back.
const attemptsPerOutage = 3

// Each scenario runs on plain Temporal, and with the plugin during outages. Both runs must give
// the same result, run the user's code equally often, and show it the same activity info: an
// outage uses none of the configured attempts and timeouts.
func TestOutagesUseNoAttemptsAndNoTimeouts(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	plain := newPlainSetup(t)
	// The scenarios mostly wait, but not all can run concurrently: the dev server would lose replies
	// to polls, also on plain Temporal, and each lost reply is an attempt that times out.
	const parallelScenarios = 8
	slots := make(chan struct{}, parallelScenarios)
	var all sync.WaitGroup
	for name, s := range scenarios {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) {
				want := s.runPlain(t, plain)
				got := s.runWithOutages(t, server)
				got.wantLike(t, want)
			})
		})
	}
	all.Wait()
}

// wantLike compares a run with outages to one on plain Temporal.
func (r *recording) wantLike(t *testing.T, plain *recording) {
	t.Helper()
	if r.result != plain.result {
		t.Errorf("the workflow got %q; want %q, as on plain Temporal", r.result, plain.result)
	}
	if !reflect.DeepEqual(r.entries, plain.entries) {
		t.Errorf("the user's code got\n%+v\nwant, as on plain Temporal\n%+v", r.entries, plain.entries)
	}
	if r.begun > len(r.entries)+r.paused {
		t.Errorf("got %d attempts; want %d that ran the code and %d that found Redis down", r.begun, len(r.entries), r.paused)
	}
	outageAfterTheEnd := r.attempts != unlimited && slices.Max(r.outagesAfter) >= int(r.attempts)
	if least := attemptsPerOutage * len(r.outagesAfter); r.paused < least && !outageAfterTheEnd {
		t.Errorf("got %d attempts that found Redis down; want at least %d", r.paused, least)
	}
}

// attemptInfo is what one attempt of the user's code sees of itself.
type attemptInfo struct {
	Attempt         int32
	Bounded         bool // its context is done within the configured timeout
	StartToClose    time.Duration
	ScheduleToClose time.Duration
	Details         string
	DetailsErr      string
}

// recording is the outcome of a scenario.
type recording struct {
	scenario
	proxy  *faultproxy.Proxy // nil on plain Temporal
	result string            // as the workflow saw it

	mu            sync.Mutex
	entries       []attemptInfo
	begun, paused int // all attempts, and those that found Redis down
}

// act is the user's code.
func (r *recording) act(ctx context.Context) (string, error) {
	seen := attemptInfoOf(ctx)
	r.mu.Lock()
	earlierRuns := len(r.entries)
	r.entries = append(r.entries, seen)
	r.mu.Unlock()

	defer r.loseRedisAfter(earlierRuns + 1)
	return r.behave(ctx, r.behavior[min(earlierRuns, len(r.behavior)-1)])
}

func attemptInfoOf(ctx context.Context) attemptInfo {
	info := activity.GetInfo(ctx)
	seen := attemptInfo{Attempt: info.Attempt, StartToClose: info.StartToCloseTimeout, ScheduleToClose: info.ScheduleToCloseTimeout}
	deadline, ok := ctx.Deadline()
	seen.Bounded = ok && time.Until(deadline) <= info.StartToCloseTimeout
	if activity.HasHeartbeatDetails(ctx) {
		var a, b, c string // one more than the code recorded
		if err := activity.GetHeartbeatDetails(ctx, &a, &b, &c); err != nil {
			seen.DetailsErr = err.Error()
		}
		seen.Details = a + "," + b + c
	}
	return seen
}

func (r *recording) behave(ctx context.Context, behavior string) (string, error) {
	plain := errors.New("a plain error")
	does, detail, _ := strings.Cut(behavior, " ")
	switch does {
	case "ok":
		return fmt.Sprintf("done in attempt %d", activity.GetInfo(ctx).Attempt), nil
	case "wrapped":
		return "", fmt.Errorf("around it: %w", plain)
	case "typed":
		return "", temporal.NewApplicationErrorWithOptions("typed", "Mine", temporal.ApplicationErrorOptions{Details: []any{"d1", 2}})
	case "delayed":
		return "", temporal.NewApplicationErrorWithOptions("delayed", "Mine", temporal.ApplicationErrorOptions{NextRetryDelay: 150 * time.Millisecond})
	case "never":
		return "", temporal.NewNonRetryableApplicationError("never again", "Mine", plain, "detail")
	case "panic":
		panic("the author's fault")
	case "late": // runs until its context ends
		<-ctx.Done()
		return "", ctx.Err()
	case "stuck": // ignores its context
		select {
		case <-time.After(r.startToClose + 100*time.Millisecond):
		case <-activity.GetWorkerStopChannel(ctx):
		}
		return "too late", nil
	case "heartbeat": // records heartbeat details, then fails
		activity.RecordHeartbeat(ctx, detail, "second")
	}
	return "", plain
}

// loseRedisAfter starts an outage if the scenario has one after this attempt.
func (r *recording) loseRedisAfter(attempt int) {
	if r.proxy != nil && slices.Contains(r.outagesAfter, attempt) {
		r.proxy.ResetCommands()
	}
}

func (r *recording) begins([]any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begun++
}

// ends gets the error that the plugin returned. It ends the outage after enough attempts have
// found Redis down.
func (r *recording) ends(err error) {
	app, ok := errors.AsType[*temporal.ApplicationError](err)
	if !ok || app.Type() != interceptors.RedisUnavailable {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.paused++
	if r.paused%attemptsPerOutage == 0 {
		r.proxy.Heal()
	}
}

// returnOutcome is a workflow that returns the result or the error of its activity.
func returnOutcome(ctx workflow.Context, c calls) (string, error) {
	var result string
	ctx = interceptors.WithConfig(workflow.WithActivityOptions(ctx, c.Options), c.Config)
	err := workflow.ExecuteActivity(ctx, "act").Get(ctx, &result)
	// The cause of a timeout is the last failure, even that of a requeued attempt.
	outcome, _, _ := strings.Cut(describeError(err), ` | "interceptors: wait`)
	return result + outcome, nil
}

func (s scenario) runPlain(t *testing.T, plain *setup) *recording {
	t.Helper()
	var noProxy *faultproxy.Proxy
	return s.run(t, plain, noProxy)
}

func (s scenario) runWithOutages(t *testing.T, server *redistest.Server) *recording {
	t.Helper()
	proxy := faultproxy.Start(t, server.Addr())
	st := newSetup(t, "redis://"+proxy.Addr(), withoutNearCache, withoutRedisRetries, requeueingAfter(20*time.Millisecond))
	defer proxy.Heal()
	return s.run(t, st, proxy)
}

func (s scenario) run(t *testing.T, st *setup, proxy *faultproxy.Proxy) *recording {
	t.Helper()
	ctx := testContext(t)
	r := &recording{scenario: s, proxy: proxy}
	call := calls{Options: workflow.ActivityOptions{
		StartToCloseTimeout: s.startToClose, ScheduleToCloseTimeout: s.scheduleToClose, HeartbeatTimeout: s.heartbeat,
		RetryPolicy: &temporal.RetryPolicy{
			InitialInterval: 50 * time.Millisecond, BackoffCoefficient: 2, MaximumInterval: time.Minute,
			MaximumAttempts: s.attempts, NonRetryableErrorTypes: s.nonRetryable,
		},
	}}
	if proxy != nil {
		call.Config = st.saveAnyConfig(ctx, t)
	}
	r.loseRedisAfter(0)
	own := &setup{client: st.client, queue: newID()}
	o := observedBy(&observer{begins: r.begins, ends: r.ends})
	o.MaxConcurrentActivityTaskPollers = 2
	o.MaxConcurrentWorkflowTaskPollers = 2 // there are many workers
	w := own.startWorker(t, o, func(registry sdkworker.Registry) {
		registry.RegisterWorkflow(returnOutcome)
		register(registry, "act", r.act)
	})
	defer w.Stop()
	run := own.start(ctx, t, returnOutcome, call)
	must(t, run.Get(ctx, &r.result))
	r.mu.Lock() // the last attempt may still hold it
	defer r.mu.Unlock()
	return r
}
