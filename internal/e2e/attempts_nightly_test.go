//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"fmt"
	"reflect"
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
	"github.com/compozy/temporal-redis/worker"
)

// scenario is an activity, with the behavior of the author's code in each attempt.
type scenario struct {
	behavior        []string // by attempt; the last one repeats. See (*recording).act
	attempts        int32
	nonRetryable    []string      // NonRetryableErrorTypes
	startToClose    time.Duration // start-to-close time-out
	scheduleToClose time.Duration // schedule-to-close time-out
	heartbeat       time.Duration // heartbeat time-out
	outagesAfter    []int         // after which attempts Redis goes down; 0 is before the first
}

// attemptsPerOutage is the number of attempts that find Redis down before it comes back.
const attemptsPerOutage = 3

// Each scenario runs on plain Temporal, and with the plugin during outages. Both runs must give
// the same result, run the author's code equally often, and show it the same activity info: an
// outage uses none of the author's attempts and time-outs.
func TestOutagesUseNoneOfTheAuthorsLimits(t *testing.T) {
	t.Parallel()
	const sec = time.Second
	server, plain := redistest.Start(t), newPlainSetup(t)
	// The scenarios mostly wait, but not all can run at once: the dev server would lose replies
	// to polls, also on plain Temporal, and each lost reply is an attempt that times out.
	const parallelScenarios = 8
	slots := make(chan struct{}, parallelScenarios)
	var all sync.WaitGroup
	// Time-outs that must not expire are long. Those that must expire still leave time for the
	// rest of an attempt on a busy machine.
	for name, s := range map[string]scenario{
		"Compozy's own options":                 {behavior: []string{"plain", "ok"}, attempts: 3, startToClose: 300 * sec, scheduleToClose: 360 * sec, outagesAfter: []int{0, 1}},
		"three failures":                        {behavior: []string{"plain", "wrapped", "typed"}, attempts: 3, startToClose: 30 * sec, outagesAfter: []int{0, 2}},
		"unlimited":                             {behavior: []string{"plain", "plain", "plain", "ok"}, startToClose: 30 * sec, outagesAfter: []int{0, 3}},
		"a delay that the author chose":         {behavior: []string{"delayed", "delayed", "ok"}, attempts: 3, startToClose: 30 * sec, outagesAfter: []int{1}},
		"a non-retryable error":                 {behavior: []string{"plain", "never"}, attempts: 3, startToClose: 30 * sec, outagesAfter: []int{0, 1}},
		"a panic, then success":                 {behavior: []string{"panic", "ok"}, attempts: 3, startToClose: 30 * sec, outagesAfter: []int{0, 1}},
		"a time-out, then success":              {behavior: []string{"late", "ok"}, attempts: 2, startToClose: 5 * sec, outagesAfter: []int{0, 1}},
		"ignored time-outs":                     {behavior: []string{"stuck"}, attempts: 2, startToClose: 5 * sec, outagesAfter: []int{0}},
		"a non-retryable time-out":              {behavior: []string{"late"}, nonRetryable: []string{"TemporalTimeout:StartToClose"}, startToClose: 5 * sec, outagesAfter: []int{0}},
		"schedule-to-close ends before a retry": {behavior: []string{"plain", "late"}, startToClose: 20 * sec, scheduleToClose: 20 * sec, outagesAfter: []int{0}},
		"schedule-to-close ends in an attempt":  {behavior: []string{"late"}, scheduleToClose: 6 * sec, outagesAfter: []int{0}},
		"heartbeat details":                     {behavior: []string{"heartbeat one", "plain", "heartbeat two", "ok"}, startToClose: 30 * sec, heartbeat: 20 * sec, outagesAfter: []int{0, 1, 2, 3}},
		"missing heartbeats":                    {behavior: []string{"late", "ok"}, attempts: 2, startToClose: 30 * sec, heartbeat: 5 * sec, outagesAfter: []int{0}},
	} {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) {
				want, got := s.run(t, plain, nil), s.runWithOutages(t, server)
				if got.result != want.result {
					t.Errorf("the workflow got %q; want %q, as on plain Temporal", got.result, want.result)
				}
				if !reflect.DeepEqual(got.entries, want.entries) {
					t.Errorf("the author's code got\n%+v\nwant, as on plain Temporal\n%+v", got.entries, want.entries)
				}
				if got.begun > len(got.entries)+got.paused {
					t.Errorf("got %d attempts; want %d of the author's and %d that found Redis down", got.begun, len(got.entries), got.paused)
				}
				outageAfterTheEnd := s.attempts > 0 && s.outagesAfter[len(s.outagesAfter)-1] >= int(s.attempts)
				if least := attemptsPerOutage * len(s.outagesAfter); got.paused < least && !outageAfterTheEnd {
					t.Errorf("got %d attempts that found Redis down; want at least %d", got.paused, least)
				}
			})
		})
	}
	all.Wait()
}

// attemptInfo is what one attempt of the author's code sees of itself.
type attemptInfo struct {
	Attempt         int32
	Bounded         bool // its context ends within the author's time-out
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

// act is the author's code.
func (r *recording) act(ctx context.Context) (string, error) {
	info := activity.GetInfo(ctx)
	e := attemptInfo{Attempt: info.Attempt, StartToClose: info.StartToCloseTimeout, ScheduleToClose: info.ScheduleToCloseTimeout}
	deadline, ok := ctx.Deadline()
	e.Bounded = ok && time.Until(deadline) <= info.StartToCloseTimeout
	if activity.HasHeartbeatDetails(ctx) {
		var a, b, c string // one more than the code recorded
		if err := activity.GetHeartbeatDetails(ctx, &a, &b, &c); err != nil {
			e.DetailsErr = err.Error()
		}
		e.Details = a + "," + b + c
	}
	r.mu.Lock()
	n := len(r.entries)
	r.entries = append(r.entries, e)
	r.mu.Unlock()
	defer r.loseRedis(n + 1)

	plain := errors.New("a plain error")
	switch does, detail, _ := strings.Cut(r.behavior[min(n, len(r.behavior)-1)], " "); does {
	case "ok":
		return fmt.Sprintf("done in attempt %d", info.Attempt), nil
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

// loseRedis starts an outage if the scenario has one after this attempt.
func (r *recording) loseRedis(entry int) {
	for _, at := range r.outagesAfter {
		if at == entry && r.proxy != nil {
			r.proxy.ResetCommands()
		}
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
	if app, ok := errors.AsType[*temporal.ApplicationError](err); !ok || app.Type() != interceptors.RedisUnavailable {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.paused++; r.paused%attemptsPerOutage == 0 {
		r.proxy.Heal()
	}
}

// returnOutcome is a workflow that returns the result or the error of its activity.
func returnOutcome(ctx workflow.Context, c calls) (string, error) {
	var result string
	ctx = interceptors.WithConfig(workflow.WithActivityOptions(ctx, c.Options), c.Config)
	err := workflow.ExecuteActivity(ctx, "act").Get(ctx, &result)
	// Temporal gives a time-out the last failure as its cause, also that of an attempt that was given back.
	outcome, _, _ := strings.Cut(describeError(err), ` | "interceptors: wait`)
	return result + outcome, nil
}

func (s scenario) runWithOutages(t *testing.T, server *redistest.Server) *recording {
	t.Helper()
	proxy := faultproxy.Start(t, server.Addr())
	st := newSetup(t, "redis://"+proxy.Addr(), func(o *worker.Options) {
		o.Redis.NearCacheBytes, o.Redis.MaxRetries = -1, -1
		o.RetryDelay, o.Pause.HoldFor = 20*time.Millisecond, 20*time.Millisecond
	})
	defer proxy.Heal()
	return s.run(t, st, proxy)
}

func (s scenario) run(t *testing.T, st *setup, proxy *faultproxy.Proxy) *recording {
	t.Helper()
	ctx, r := testContext(t), &recording{scenario: s, proxy: proxy}
	call := calls{Options: workflow.ActivityOptions{
		StartToCloseTimeout: s.startToClose, ScheduleToCloseTimeout: s.scheduleToClose, HeartbeatTimeout: s.heartbeat,
		RetryPolicy: &temporal.RetryPolicy{
			InitialInterval: 50 * time.Millisecond, BackoffCoefficient: 2, MaximumInterval: time.Minute,
			MaximumAttempts: s.attempts, NonRetryableErrorTypes: s.nonRetryable,
		},
	}}
	if proxy != nil {
		call.Config = st.save(ctx, t, anyConfig)[0]
	}
	r.loseRedis(0)
	own := &setup{client: st.client, queue: newID()}
	o := observeAttempts(r.begins, r.ends)
	o.MaxConcurrentActivityTaskPollers, o.MaxConcurrentWorkflowTaskPollers = 2, 2 // there are many workers
	w := own.startWorker(t, o, func(registry sdkworker.Registry) {
		registry.RegisterWorkflow(returnOutcome)
		registry.RegisterActivityWithOptions(r.act, activity.RegisterOptions{Name: "act"})
	})
	defer w.Stop()
	run := own.start(ctx, t, returnOutcome, call)
	must(t, run.Get(ctx, &r.result))
	r.mu.Lock() // the last attempt may still hold it
	defer r.mu.Unlock()
	return r
}
