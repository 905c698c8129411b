//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

func init() {
	for name, o := range outages {
		o.lasts = []time.Duration{time.Second, 15 * time.Second, 90 * time.Second}
		outages[name] = o
	}
	outages["with another password"] = byOperator("resetpass >"+userSecret+"2", "resetpass >"+userSecret)
	outages["without permissions"] = byOperator("-@all", userMay)
}

// byOperator is an outage that an operator causes, by changing the rules of the worker's user
// and closing its connections.
func byOperator(deny, allow string) outage {
	set := func(rules string) func(*testing.T, *redistest.Server) {
		return func(t *testing.T, server *redistest.Server) {
			t.Helper()
			command := []any{"acl", "setuser", userName}
			for rule := range strings.FieldsSeq(rules) {
				command = append(command, rule)
			}
			control := server.ControlClient(t)
			must(t, control.Do(t.Context(), command...).Err())
			must(t, control.Do(t.Context(), "client", "kill", "user", userName).Err())
		}
	}
	return outage{begin: set(deny), end: set(allow), lasts: []time.Duration{10 * time.Second}, isDenial: true}
}

// Each case switches off one step that docs/outages.md describes, and the test sees the
// difference.
func TestPauseOptions(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cached    bool // the worker has the config in its near cache
		pause     interceptors.Pause
		backAfter int // Redis comes back when this many attempts have begun; 0: never

		wantAttempts int  // 0: any number
		wantReported bool // Temporal gets the error RedisUnavailable
		wantFailure  bool
	}{
		"a config in memory needs no Redis": {cached: true, wantAttempts: 1},
		"an attempt waits":                  {backAfter: 1, wantAttempts: 1},
		"without Hold an attempt ends and is retried": {
			pause: interceptors.Pause{Hold: interceptors.Off}, backAfter: 4,
			wantReported: true,
		},
		"without Attempts an outage uses attempts": {
			pause:        interceptors.Pause{HoldFor: brief, Attempts: interceptors.Off},
			wantAttempts: 3, wantReported: true, wantFailure: true,
		},
		"without Retry an outage is an ordinary failure": {
			pause:        interceptors.Pause{HoldFor: brief, Retry: interceptors.Off},
			wantAttempts: 3, wantFailure: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			server := redistest.Start(t, redistest.WithPersistence())
			options := []option{withoutRedisRetries, func(o *worker.Options) { o.Pause = test.pause }}
			if !test.cached {
				options = append(options, withoutNearCache)
			}
			s := newSetup(t, server.URL(), options...)
			var code succeeding
			var seen attemptCounter
			s.serve(t, observedBy(&observer{begins: seen.begins, ends: seen.ends}), code.act)
			config := s.saveAnyConfig(ctx, t)
			s.untilReady(ctx, t)

			server.Kill()
			s.untilNotReady(ctx, t)
			run := s.start(ctx, t, callActivities, calls{Options: compozyOptions, Config: config})
			if test.backAfter > 0 {
				testinfra.EventuallyContext(ctx, t, "attempts have begun during the outage", func() bool { return int(seen.begun.Load()) == test.backAfter })
				if !test.wantReported {
					s.untilWaiting(ctx, t, 1)
				}
				if code.runs.Load() > 0 {
					t.Error("the user's code ran without Redis")
				}
				server.MustRestart(t)
			}

			if !test.wantFailure {
				code.wantRuns(ctx, t, run, 1)
			} else if err := run.Get(ctx, nil); err == nil || code.runs.Load() > 0 {
				t.Errorf("got %v after %d runs of the user's code; want an error and no run", err, code.runs.Load())
			}
			if got := int(seen.begun.Load()); test.wantAttempts > 0 && got != test.wantAttempts {
				t.Errorf("got %d attempts; want %d", got, test.wantAttempts)
			}
			if got := seen.unavailable.Load(); (got > 0) != test.wantReported {
				t.Errorf("got %d attempts that ended with RedisUnavailable; want some: %v", got, test.wantReported)
			}
			server.MustRestart(t) // for the buffered events
		})
	}
}

// attemptCounter counts, for an observer, the attempts that began, and those that ended with RedisUnavailable.
type attemptCounter struct{ begun, unavailable atomic.Int32 }

func (c *attemptCounter) begins([]any) { c.begun.Add(1) }

func (c *attemptCounter) ends(err error) {
	app, ok := err.(*temporal.ApplicationError) //nolint:errorlint // as Temporal does
	if ok && app.Type() == interceptors.RedisUnavailable {
		c.unavailable.Add(1)
	}
}

// succeeding is the code of an activity that succeeds. It counts its runs.
type succeeding struct{ runs atomic.Int32 }

func (c *succeeding) act(context.Context) error {
	c.runs.Add(1)
	return nil
}

// wantRuns waits until the workflow succeeds, and checks how often the activity's code ran.
func (c *succeeding) wantRuns(ctx context.Context, t *testing.T, run client.WorkflowRun, want int32) {
	t.Helper()
	err := run.Get(ctx, nil)
	if got := c.runs.Load(); err != nil || got != want {
		t.Errorf("got %v after %d runs of the code; want success after %d", err, got, want)
	}
}

// While an activity waits for Redis, signals, queries, cancellation and termination of its
// workflow work. The last two also end the wait immediately.
//
// Promise: signals-during-outage
func TestWorkflowRespondsWhileItsActivityWaitsForRedis(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	s := newSetup(t, server.URL(), withoutNearCache, func(o *worker.Options) {
		o.Pause.HoldFor = 4 * testTimeout // no wait ends by itself
	})
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(countSignals)
		register(r, "act", succeed)
	})
	call := calls{Options: compozyOptions, Config: s.saveAnyConfig(ctx, t)}

	must(t, server.Pause())
	begin := func(t *testing.T, call calls) client.WorkflowRun {
		t.Helper()
		run := s.start(ctx, t, countSignals, call)
		s.untilPending(ctx, t, run, "the activity waits", isStarted)
		return run
	}
	const noHeartbeats = 0
	cancel := func(t *testing.T, heartbeats time.Duration) {
		t.Helper()
		call := call
		call.Options.WaitForCancellation = true
		call.Options.HeartbeatTimeout = heartbeats
		s.wantCancelEndsActivity(ctx, t, begin(t, call))
	}
	var all sync.WaitGroup // most of the time is waiting
	for name, do := range map[string]func(*testing.T){
		"signals and queries": func(t *testing.T) {
			run := begin(t, call)
			must(t, s.client.SignalWorkflow(ctx, run.GetID(), run.GetRunID(), "signal", "x"))
			testinfra.EventuallyContext(ctx, t, "the signal is counted", func() bool {
				return query[int](ctx, s, run, "received") == 1
			})
			s.untilPending(ctx, t, run, "the activity still waits", func(a *pendingActivity) bool {
				return isStarted(a) && a.GetAttempt() == 1
			})
			must(t, s.client.CancelWorkflow(ctx, run.GetID(), run.GetRunID()))
			if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
				t.Errorf("got %v; want a cancellation", err)
			}
		},
		"cancellation ends the wait":                 func(t *testing.T) { cancel(t, noHeartbeats) },
		"cancellation ends the wait with heartbeats": func(t *testing.T) { cancel(t, 30*time.Second) },
		"termination": func(t *testing.T) {
			run := begin(t, call)
			must(t, s.client.TerminateWorkflow(ctx, run.GetID(), run.GetRunID(), "test"))
			if err := run.Get(ctx, nil); !errors.As(err, new(*temporal.TerminatedError)) {
				t.Errorf("got %v; want a termination", err)
			}
		},
	} {
		all.Go(func() { t.Run(name, do) })
	}
	all.Wait()
	s.untilWaiting(ctx, t, 0) // the activities end while Redis is down

	must(t, server.Resume())
}

// Activities that wait for Redis send few heartbeats, since Temporal Cloud charges for them.
// When Redis is back, they do not overload it: it gets at most twice as many commands a second
// as for the same work without an outage. The test is not parallel, because other tests would lower that rate.
func TestManyWaitingActivitiesOverloadNeitherTemporalNorRedis(t *testing.T) {
	const n = 200
	long := time.Minute
	if _, cold := devserver.StickyCacheSize(); cold {
		long = 5 * time.Second // waiting activities behave the same without the cache
	}
	ctx, cancel := context.WithTimeout(t.Context(), long+2*testTimeout)
	defer cancel()
	server := redistest.Start(t)
	s := newSetup(t, server.URL(), withoutNearCache)
	heartbeats := countRequests[*workflowservice.RecordActivityTaskHeartbeatRequest](t, s)
	var code succeeding
	var seen attemptCounter
	s.serve(t, observedBy(&observer{begins: seen.begins}), code.act)
	work := calls{N: n, Options: compozyOptions, Config: s.saveAnyConfig(ctx, t)}

	// The usual rate depends on the load of the machine, so the test measures it before and
	// after the outage.
	var usual []int
	const roundsPerMeasure = 2
	measure := func() {
		for range roundsPerMeasure {
			rate := busiestSecond(ctx, t, server, func() { must(t, s.run(ctx, t, callActivities, work)) })
			usual = append(usual, rate)
		}
	}
	measure()

	must(t, server.Pause())
	paused := time.Now()
	run := s.start(ctx, t, callActivities, work)
	testinfra.EventuallyContext(ctx, t, "all activities wait", func() bool { return seen.begun.Load() >= (roundsPerMeasure+1)*n })
	<-time.After(time.Until(paused.Add(long)))
	most := n * int32(time.Since(paused)/(10*time.Second))
	if sent := heartbeats.Load(); sent > most {
		t.Errorf("%d activities sent %d heartbeats in %v; want at most %d", n, sent, long, most)
	}

	must(t, server.Resume())
	recovery := busiestSecond(ctx, t, server, func() { must(t, run.Get(ctx, nil)) })
	measure()
	t.Logf("%d activities after %v without Redis: %d heartbeats, then at most %d commands/s; without an outage %v commands/s",
		n, long, heartbeats.Load(), recovery, usual)
	if recovery > 2*slices.Max(usual) {
		t.Errorf("got %d commands/s after the outage; want at most twice the usual %v", recovery, usual)
	}
	const wantRuns = (2*roundsPerMeasure + 1) * n
	if got := code.runs.Load(); got != wantRuns {
		t.Errorf("the user's code ran %d times; want %d", got, wantRuns)
	}
}

var processed = regexp.MustCompile(`total_commands_processed:(\d+)`)

// busiestSecond returns the highest number of commands that Redis gets in a second while do
// runs.
func busiestSecond(ctx context.Context, t *testing.T, server *redistest.Server, do func()) (most int) {
	t.Helper()
	control := server.ControlClient(t)
	done := make(chan struct{})
	var counting sync.WaitGroup
	counting.Go(func() {
		const step = 100 * time.Millisecond
		tick := time.NewTicker(step)
		defer tick.Stop()
		const stepsPerSecond = int(time.Second / step)
		totals := []int{commands(ctx, t, control)}
		for {
			select {
			case <-tick.C:
				now := commands(ctx, t, control)
				aSecondAgo := totals[max(len(totals)-stepsPerSecond, 0)]
				most = max(most, now-aSecondAgo)
				totals = append(totals, now)
			case <-done:
				return
			}
		}
	})
	defer counting.Wait() // it writes most; also if do ends the test
	defer close(done)
	do()
	return
}

// commands returns the number of commands that Redis has processed so far.
func commands(ctx context.Context, t *testing.T, control *redis.Client) int {
	t.Helper()
	info, err := control.Info(ctx, "stats").Result()
	if err != nil {
		t.Errorf("INFO: %v", err)
		return 0
	}
	n, _ := strconv.Atoi(processed.FindStringSubmatch(info)[1])
	return n
}

// Activities would wait in the task queue for longer than their timeouts allow, if those that wait for Redis
// kept their slots. The test is not parallel: the server has to hand out 60 activities a second, and beside other
// tests under the race detector it managed 35.
func TestFullTaskQueueOutlastsAnOutage(t *testing.T) {
	const n, slots = 300, 10
	const toStart = 5 * time.Second
	ctx := testContext(t)
	server := redistest.Start(t, redistest.WithPersistence())
	s := newSetup(t, server.URL(), withoutNearCache)
	var code succeeding
	s.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: slots}, code.act)
	call := calls{N: n, Config: s.saveAnyConfig(ctx, t), Options: workflow.ActivityOptions{
		ScheduleToStartTimeout: toStart, ScheduleToCloseTimeout: 2 * toStart, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	}}

	server.Kill()
	s.untilNotReady(ctx, t)
	run := s.start(ctx, t, callActivities, call)
	<-time.After(6 * toStart)
	server.MustRestart(t)
	back := time.Now()
	code.wantRuns(ctx, t, run, n)
	t.Logf("%d activities on %d slots ended %v after the outage", n, slots, time.Since(back))
}
