//go:build integration

package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// outage is a kind of outage, with the functions that start and end it.
type outage struct {
	begin, end func(*testing.T, *redistest.Server)
	lasts      []time.Duration
	isDenial   bool // an operator caused it: Redis responds, but denies the worker's commands
}

// outages are the kinds that `make test` tests; `make nightly` adds others.
var outages = map[string]outage{
	"killed": {
		begin: func(_ *testing.T, s *redistest.Server) { s.Kill() },
		end:   func(t *testing.T, s *redistest.Server) { s.MustRestart(t) },
		lasts: []time.Duration{3 * time.Second},
	},
	"silent": {
		begin: func(t *testing.T, s *redistest.Server) { must(t, s.Pause()) },
		end:   func(t *testing.T, s *redistest.Server) { must(t, s.Resume()) },
		lasts: []time.Duration{3 * time.Second},
	},
}

// The worker's user, with the permissions that docs/acl.md grants.
const (
	userName   = "worker"
	userSecret = "C4n4ry"
	userMay    = "~temporal-redis:* &workflow:* &temporal-redis:* +@all -@admin -@dangerous +info"
)

// perGroup is the number of activities in each group.
const perGroup = 3

// throughOutage runs two groups of activities. When the outage starts, those of the first run
// or wait for a lock. Those of the second are scheduled while Redis is down.
func throughOutage(ctx workflow.Context, ref redisstate.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, compozyOptions)
	ctx = interceptors.WithConfig(ctx, ref)
	var all []workflow.Future
	schedule := func(group string, p interceptors.Policy) {
		for range perGroup {
			all = append(all, workflow.ExecuteActivity(interceptors.WithPolicy(ctx, p), "step", group))
		}
	}
	schedule("before", interceptors.Policy{})
	schedule("before, locked", interceptors.Critical)
	workflow.GetSignalChannel(ctx, "Redis is down").Receive(ctx, nil)
	schedule("during", interceptors.Policy{})
	schedule("during, locked", interceptors.Critical)
	for _, one := range all {
		if err := one.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// An outage of Redis pauses a workflow with Compozy's activity options, and nothing fails: the
// user's code runs as often as without the outage.
//
// Promise: outage-fails-nothing
func TestOutagePausesAWorkflow(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup // in parallel, since each one mostly waits
	for name, fault := range outages {
		for _, long := range fault.lasts {
			all.Go(func() {
				t.Run(fmt.Sprint(name, " for ", long), func(t *testing.T) { fault.pausesAWorkflow(t, long) })
			})
		}
	}
	all.Wait()
}

// steps is the code of the activities of throughOutage, and what it has seen.
type steps struct {
	begun, entered counts        // attempts, and runs of the code, by group
	proceed        chan struct{} // closed when running activities may end
}

func (c *steps) begins(args []any) { c.begun.add(args[0].(string)) }

func (c *steps) step(ctx context.Context, group string) error {
	if _, err := activities.Config[stepConfig](ctx); err != nil {
		return err
	}
	c.entered.add(group)
	if activity.GetInfo(ctx).Attempt != 1 {
		c.entered.add("retry")
	}

	select {
	case <-c.proceed:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if group == "before" { // the code calls a store during the outage
		_, err := activities.SaveConfigs(ctx, redisstate.Entry{ID: "late", Value: group})
		return err
	}
	return nil
}

// wantOneRunEach checks that the code of each activity ran once, in its first attempt.
func (c *steps) wantOneRunEach(t *testing.T) {
	t.Helper()
	for _, group := range []string{"before", "before, locked", "during", "during, locked"} {
		if n := c.entered.of(group); n != perGroup {
			t.Errorf("group %q: the code ran %d times; want %d", group, n, perGroup)
		}
	}
	if n := c.entered.of("retry"); n > 0 {
		t.Errorf("the code ran in %d retries; want 0", n)
	}
}

func (fault outage) pausesAWorkflow(t *testing.T, long time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), long+testTimeout)
	defer cancel()
	server := redistest.Start(t, redistest.WithPersistence(), redistest.WithUser(userName, "on", ">"+userSecret, userMay))
	log := new(telemetrytest.Log)
	logging := func(o *worker.Options) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) }
	s := newSetup(t, server.URLFor(userName, userSecret), withoutNearCache, logging)
	code := &steps{proceed: make(chan struct{})}
	s.startWorker(t, observedBy(&observer{begins: code.begins}), func(r sdkworker.Registry) {
		r.RegisterWorkflow(throughOutage)
		register(r, "step", code.step)
	})

	// Before the outage.
	run := s.start(ctx, t, throughOutage, s.saveAnyConfig(ctx, t))
	testinfra.EventuallyContext(ctx, t, "activities run", func() bool { return code.entered.of("before") == perGroup })
	testinfra.EventuallyContext(ctx, t, "one activity holds the lock, and the others wait for it", func() bool {
		return code.entered.of("before, locked") == 1 && code.begun.of("before, locked") == perGroup
	})

	// During it.
	fault.begin(t, server)
	endsAt := time.Now().Add(long)
	must(t, s.client.SignalWorkflow(ctx, run.GetID(), run.GetRunID(), "Redis is down", nil))
	testinfra.EventuallyContext(ctx, t, "attempts begin during the outage", func() bool {
		return code.begun.of("during") > 0 && code.begun.of("during, locked") > 0
	})
	close(code.proceed)
	noticed := long > time.Second // an outage of a second is over before the worker notices it
	if noticed {
		testinfra.EventuallyContext(ctx, t, "activities wait for Redis", func() bool { return !s.hasMetric(t, "redis_activities_holding 0") })
		s.untilNotReady(ctx, t)
	}
	<-time.After(time.Until(endsAt))
	if noticed && s.ready(t) {
		t.Errorf("the worker is ready after %v without Redis", long)
	}
	if n := code.entered.of("during") + code.entered.of("during, locked"); n > 0 {
		t.Errorf("got %d activities whose code ran without Redis; want 0", n)
	}

	// After it.
	fault.end(t, server)
	sinceEnd := testinfra.StartStopwatch(t)
	if err := run.Get(ctx, nil); err != nil {
		t.Fatalf("got %v; want no error; attempts by group: %v; runs of the code by group: %v", err, code.begun.all(), code.entered.all())
	}
	if took := sinceEnd.Elapsed(); fault.isDenial && took > 10*time.Second { // a third of a lease
		t.Errorf("the workflow ended %v after Redis accepted the worker again; want at most 10 s", took)
	}
	code.wantOneRunEach(t)
	s.untilReady(ctx, t)
	if long >= 10*time.Second { // every connection has noticed the outage by then
		fault.checkReports(t, s, log)
	}
}

// checkReports checks what operators see: one outage for each connection, and one log line at
// level ERROR if they have to act. Any outage of 30 s adds one error for each connection.
func (fault outage) checkReports(t *testing.T, s *setup, log *telemetrytest.Log) {
	t.Helper()
	if !s.hasMetric(t, "redis_activities_holding 0") {
		t.Error("activities still wait for Redis")
	}
	_, metrics := s.get(t, "/metrics")
	errorLines := logLines(log, "level=ERROR")
	longOutages := 0
	for _, name := range []string{"configs", "locks"} {
		counted := regexp.MustCompile(`redis_outages_total{client="`+name+`",.*} [1-9]`).FindAllString(metrics, -1)
		if len(counted) != 1 || !strings.HasSuffix(counted[0], " 1") {
			t.Errorf("got the outages %q of the client %s; want one", counted, name)
		}
		long := len(logLines(log, "level=ERROR.*unavailable for 30 s.*client="+name))
		longOutages += long
		if lines := logLines(log, "level=ERROR.*op=health.*client="+name); long > 1 || fault.isDenial != (len(lines)-long == 1) {
			t.Errorf("got the error lines %q of the client %s; want one only if Redis denies the worker", lines, name)
		}
	}
	publisher := len(logLines(log, "level=ERROR.*op=publish")) // one more line may say that it buffers the events
	if fault.isDenial && (publisher > 1 || len(errorLines) != 2+publisher+longOutages) {
		t.Errorf("got other error lines: %q", errorLines)
	}
	if lines := logLines(log, userSecret); len(lines) > 0 {
		t.Errorf("the password is in the log: %q", lines)
	}
}

// Promise: waiters-move-on
func TestAnotherWorkerTakesOverAWaitingActivity(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		holdFor time.Duration
		stops   bool
	}{
		"the worker stops":                  {holdFor: time.Hour, stops: true},
		"the worker has waited for HoldFor": {holdFor: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = test.holdFor, brief })
			s.serveWorkflows(t)
			first := s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, func(context.Context) error {
				t.Error("the code ran on the worker without Redis")
				return nil
			})
			s.cut(ctx, t)
			options := attempts(1) // an attempt that fails or times out is no takeover
			run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
			s.untilWaiting(ctx, t, 1)

			other := newSetup(t, s.directURL)
			other.queue = s.queue
			other.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, succeed)
			if test.stops {
				first.Stop()
			}
			must(t, run.Get(ctx, nil))
		})
	}
}

// Promise: signals-during-outage
func TestWorkflowsRespondDuringAnOutage(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = time.Hour })
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(countSignals)
		register(r, "act", succeed)
	})
	s.cut(ctx, t)
	call := calls{Options: attempts(unlimited), Policy: needsRedis}
	canceled, terminated := s.start(ctx, t, countSignals, call), s.start(ctx, t, countSignals, call)
	s.untilWaiting(ctx, t, 2)

	must(t, s.client.SignalWorkflow(ctx, canceled.GetID(), "", "signal", nil))
	testinfra.EventuallyContext(ctx, t, "the signal is counted", func() bool { return query[int](ctx, s.setup, canceled, "received") == 1 })
	must(t, s.client.CancelWorkflow(ctx, canceled.GetID(), ""))
	if err := canceled.Get(ctx, nil); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
	must(t, s.client.TerminateWorkflow(ctx, terminated.GetID(), "", "test"))
	if err := terminated.Get(ctx, nil); !temporal.IsTerminatedError(err) {
		t.Errorf("got %v; want a termination", err)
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

// query returns the workflow's response to a query, or the zero value if there is none yet.
func query[T any](ctx context.Context, s *setup, run client.WorkflowRun, name string) (result T) {
	answer, err := s.client.QueryWorkflow(ctx, run.GetID(), run.GetRunID(), name)
	if err == nil {
		_ = answer.Get(&result)
	}
	return result
}
