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
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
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
func byOperator(away, back string) outage {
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
	return outage{begin: set(away), end: set(back), lasts: []time.Duration{10 * time.Second}, refusal: true}
}

// Each case switches off one step that docs/outages.md describes, and the test sees the
// difference.
func TestPauseOptions(t *testing.T) {
	t.Parallel()
	const never = 0
	for name, test := range map[string]struct {
		cached   bool // the worker has the config in its near cache
		pause    interceptors.Pause
		back     int  // Redis comes back when this many attempts have begun
		attempts int  // 0: any number
		reported bool // Temporal gets the error RedisUnavailable
		fails    bool
	}{
		"a config in memory needs no Redis":              {cached: true, back: never, attempts: 1},
		"an attempt waits":                               {back: 1, attempts: 1},
		"without Hold an attempt ends and is retried":    {pause: interceptors.Pause{Hold: interceptors.Off}, back: 4, reported: true},
		"without Attempts an outage uses attempts":       {pause: interceptors.Pause{HoldFor: brief, Attempts: interceptors.Off}, back: never, attempts: 3, reported: true, fails: true},
		"without Retry an outage is an ordinary failure": {pause: interceptors.Pause{HoldFor: brief, Retry: interceptors.Off}, back: never, attempts: 3, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, server := testContext(t), redistest.Start(t, redistest.WithPersistence())
			s := newSetup(t, server.URL(), func(o *worker.Options) {
				o.Pause, o.Redis.MaxRetries = test.pause, -1
				if !test.cached {
					o.Redis.NearCacheBytes = -1
				}
			})
			var seen counts
			o := observeAttempts(func([]any) { seen.add("begun") }, func(err error) {
				if app, ok := err.(*temporal.ApplicationError); ok { //nolint:errorlint // as Temporal does
					seen.add(app.Type())
				}
			})
			s.serve(t, o, func(context.Context) error { seen.add("entered"); return nil })
			config := s.save(ctx, t, anyConfig)[0]
			eventually(ctx, t, "the worker is ready", func() bool { return s.ready(t) })
			server.Kill()
			eventually(ctx, t, "the worker knows that Redis is down", func() bool { return !s.ready(t) })
			run := s.start(ctx, t, callActivities, calls{Options: compozyOptions, Config: config})
			if test.back != never {
				eventually(ctx, t, "attempts have begun during the outage", func() bool {
					return seen.of("begun") == test.back
				})
				if !test.reported {
					eventually(ctx, t, "the attempt waits", func() bool {
						return s.hasMetric(t, "redis_activities_holding 1")
					})
				}
				if seen.of("entered") > 0 {
					t.Error("the author's code ran without Redis")
				}
				server.MustRestart(t)
			}
			if err := run.Get(ctx, nil); (err != nil) != test.fails || (seen.of("entered") == 1) == test.fails {
				t.Errorf("got %v after %d runs of the author's code", err, seen.of("entered"))
			}
			if n := seen.of("begun"); test.attempts > 0 && n != test.attempts {
				t.Errorf("got %d attempts; want %d", n, test.attempts)
			}
			if (seen.of(interceptors.RedisUnavailable) > 0) != test.reported {
				t.Errorf("got %d attempts that ended with RedisUnavailable", seen.of(interceptors.RedisUnavailable))
			}
			server.MustRestart(t) // for the buffered events
		})
	}
}

// countSignals counts the signals that arrive while its activity waits.
func countSignals(ctx workflow.Context, c calls) error {
	received := 0
	if err := workflow.SetQueryHandler(ctx, "received", func() (int, error) { return received, nil }); err != nil {
		return err
	}
	workflow.Go(ctx, func(ctx workflow.Context) {
		for {
			workflow.GetSignalChannel(ctx, "signal").Receive(ctx, nil)
			received++
		}
	})
	return callActivities(ctx, c)
}

// While an activity waits for Redis, signals, queries, cancellation and termination of its
// workflow work. The last two also end the wait at once.
//
// Promise: Signals, queries, cancellation and termination work while an activity waits
func TestWorkflowRespondsWhileItsActivityWaitsForRedis(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	s := newSetup(t, server.URL(), func(o *worker.Options) {
		o.Redis.NearCacheBytes = -1
		o.Pause.HoldFor = 4 * testTimeout // no wait ends by itself
	})
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(countSignals)
		r.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	})
	call := calls{Options: compozyOptions, Config: s.save(ctx, t, anyConfig)[0]}
	must(t, server.Pause())
	begin := func(t *testing.T, call calls) client.WorkflowRun {
		t.Helper()
		run := s.start(ctx, t, countSignals, call)
		s.untilPending(ctx, t, run, "the activity waits", isStarted)
		return run
	}
	cancel := func(t *testing.T, heartbeats time.Duration) {
		t.Helper()
		call := call
		call.Options.WaitForCancellation, call.Options.HeartbeatTimeout = true, heartbeats
		s.cancelActivity(ctx, t, begin(t, call))
	}
	var all sync.WaitGroup // most of the time is waiting
	for name, do := range map[string]func(*testing.T){
		"signals and queries": func(t *testing.T) {
			run := begin(t, call)
			must(t, s.client.SignalWorkflow(ctx, run.GetID(), run.GetRunID(), "signal", "x"))
			eventually(ctx, t, "the signal is counted", func() bool {
				var received int
				answer, err := s.client.QueryWorkflow(ctx, run.GetID(), run.GetRunID(), "received")
				return err == nil && answer.Get(&received) == nil && received == 1
			})
			s.untilPending(ctx, t, run, "the activity still waits", func(a *workflowpb.PendingActivityInfo) bool {
				return isStarted(a) && a.GetAttempt() == 1
			})
			must(t, s.client.CancelWorkflow(ctx, run.GetID(), run.GetRunID()))
			if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
				t.Errorf("got %v; want a cancellation", err)
			}
		},
		"cancellation ends the wait":                 func(t *testing.T) { cancel(t, 0) },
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
	eventually(ctx, t, "the activities end while Redis is down", func() bool {
		return s.hasMetric(t, "redis_activities_holding 0")
	})
	must(t, server.Resume())
}

// Activities that wait for Redis send few heartbeats, since Temporal Cloud charges for them.
// When Redis is back, they do not overload it: it gets at most twice as many commands a second
// as for the same work without an outage.
func TestManyWaitingActivitiesOverloadNeitherTemporalNorRedis(t *testing.T) {
	t.Parallel()
	const n = 200
	long := time.Minute
	if _, cold := devserver.StickyCacheSize(); cold {
		long = 5 * time.Second // waiting activities behave the same without the cache
	}
	ctx, cancel := context.WithTimeout(t.Context(), long+2*testTimeout)
	defer cancel()
	var heartbeats, begun, entered atomic.Int32
	count := beforeRequests(func(_ context.Context, request any) {
		if _, is := request.(*workflowservice.RecordActivityTaskHeartbeatRequest); is {
			heartbeats.Add(1)
		}
	})
	server := redistest.Start(t)
	s := newSetup(t, server.URL(), func(o *worker.Options) { o.Redis.NearCacheBytes = -1 }, count)
	o := observeAttempts(func([]any) { begun.Add(1) }, func(error) {})
	s.serve(t, o, func(context.Context) error { entered.Add(1); return nil })
	work := calls{N: n, Options: compozyOptions, Config: s.save(ctx, t, anyConfig)[0]}

	// The usual rate depends on the load of the machine, so the test measures it before and
	// after the outage.
	var usual []int
	measure := func() {
		for range 2 {
			usual = append(usual, busiestSecond(ctx, t, server, func() { must(t, s.start(ctx, t, callActivities, work).Get(ctx, nil)) }))
		}
	}
	measure()
	must(t, server.Pause())
	paused := time.Now()
	run := s.start(ctx, t, callActivities, work)
	eventually(ctx, t, "all activities wait", func() bool { return begun.Load() >= 3*n })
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
	if entered.Load() != 5*n {
		t.Errorf("the author's code ran %d times; want %d", entered.Load(), 5*n)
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
		for counts := []int{commands(ctx, t, control)}; ; {
			select {
			case <-tick.C:
				counts = append(counts, commands(ctx, t, control))
				last := len(counts) - 1
				most = max(most, counts[last]-counts[max(last-int(time.Second/step), 0)])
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

// Activities would wait in the task queue for longer than their time-outs allow, if those that wait for Redis
// kept their slots.
func TestFullTaskQueueOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	const n, slots, toStart = 300, 10, 5 * time.Second
	ctx, server := testContext(t), redistest.Start(t, redistest.WithPersistence())
	s := newSetup(t, server.URL(), func(o *worker.Options) { o.Redis.NearCacheBytes = -1 })
	var entered atomic.Int32
	s.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: slots}, func(context.Context) error { entered.Add(1); return nil })
	call := calls{N: n, Config: s.save(ctx, t, anyConfig)[0], Options: workflow.ActivityOptions{
		ScheduleToStartTimeout: toStart, ScheduleToCloseTimeout: 2 * toStart, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	}}
	server.Kill()
	eventually(ctx, t, "the worker notices the outage", func() bool { return !s.ready(t) })
	run := s.start(ctx, t, callActivities, call)
	<-time.After(6 * toStart)
	server.MustRestart(t)
	back := time.Now()
	if err := run.Get(ctx, nil); err != nil || entered.Load() != n {
		t.Errorf("got %v after %d runs of the code; want success after %d", err, entered.Load(), n)
	}
	t.Logf("%d activities on %d slots ended %v after the outage", n, slots, time.Since(back))
}
