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
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// outage is a kind of outage, with the functions that begin and end it.
type outage struct {
	begin, end func(*testing.T, *redistest.Server)
	lasts      []time.Duration
	refusal    bool // an operator caused it: Redis answers, but refuses the worker's commands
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

// The worker's user, with the rights that docs/acl.md grants.
const (
	userName   = "worker"
	userSecret = "C4n4ry"
	userMay    = "~temporal-redis:* &workflow:* &temporal-redis:* +@all -@admin -@dangerous +info"
)

// perGroup is the number of activities in each group.
const perGroup = 3

// throughOutage runs two groups of activities. When the outage begins, those of the first run
// or wait for a lock. Those of the second are scheduled while Redis is down.
func throughOutage(ctx workflow.Context, ref redisstate.Ref) error {
	ctx = interceptors.WithConfig(workflow.WithActivityOptions(ctx, compozyOptions), ref)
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
// author's code runs as often as without the outage.
//
// Promise: An outage fails no activity whose code has not begun
func TestOutagePausesAWorkflow(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup // in parallel, since each one mostly waits
	for name, away := range outages {
		for _, long := range away.lasts {
			all.Go(func() {
				t.Run(fmt.Sprint(name, " for ", long), func(t *testing.T) { away.pausesAWorkflow(t, long) })
			})
		}
	}
	all.Wait()
}

func (away outage) pausesAWorkflow(t *testing.T, long time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), long+testTimeout)
	defer cancel()
	server := redistest.Start(t, redistest.WithPersistence(),
		redistest.WithUser(userName, append([]string{"on", ">" + userSecret}, strings.Fields(userMay)...)...))
	log := &logBuffer{}
	s := newSetup(t, server.URLFor(userName, userSecret), func(o *worker.Options) {
		o.Redis.NearCacheBytes = -1 // every read of a config goes to Redis
		o.Logger = slog.New(slog.NewTextHandler(log, nil))
	})
	var begun, entered counts
	proceed := make(chan struct{}) // closed when running activities may end
	o := observeAttempts(func(args []any) { begun.add(args[0].(string)) }, func(error) {})
	s.startWorker(t, o, func(r sdkworker.Registry) {
		r.RegisterWorkflow(throughOutage)
		r.RegisterActivityWithOptions(func(ctx context.Context, group string) error {
			if _, err := activities.Config[stepConfig](ctx); err != nil {
				return err
			}
			entered.add(group)
			if activity.GetInfo(ctx).Attempt != 1 {
				entered.add("retry")
			}
			select {
			case <-proceed:
				if group == "before" { // the code calls a store during the outage
					_, err := activities.SaveConfigs(ctx, redisstate.Entry{ID: "late", Value: group})
					return err
				}
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}, activity.RegisterOptions{Name: "step"})
	})
	run := s.start(ctx, t, throughOutage, s.save(ctx, t, anyConfig)[0])
	eventually(ctx, t, "activities run and wait for the lock", func() bool {
		return entered.of("before") == perGroup && entered.of("before, locked") == 1 &&
			begun.of("before, locked") == perGroup
	})

	away.begin(t, server)
	began := time.Now()
	must(t, s.client.SignalWorkflow(ctx, run.GetID(), run.GetRunID(), "Redis is down", nil))
	eventually(ctx, t, "attempts begin during the outage", func() bool {
		return begun.of("during") > 0 && begun.of("during, locked") > 0
	})
	close(proceed)
	noticed := long > time.Second // an outage of a second is over before the worker notices it
	if noticed {
		eventually(ctx, t, "activities wait for Redis", func() bool {
			return !s.hasMetric(t, "redis_activities_holding 0")
		})
		eventually(ctx, t, "the worker is not ready", func() bool { return !s.ready(t) })
	}
	<-time.After(time.Until(began.Add(long)))
	if noticed && s.ready(t) {
		t.Errorf("the worker is ready after %v without Redis", long)
	}
	if n := entered.of("during") + entered.of("during, locked"); n > 0 {
		t.Errorf("got %d activities whose code ran without Redis; want 0", n)
	}
	away.end(t, server)
	back := time.Now()

	if err := run.Get(ctx, nil); err != nil {
		t.Fatalf("got %v; want no error; attempts by group: %v; runs of the code by group: %v",
			err, begun.all(), entered.all())
	}
	if took := time.Since(back); away.refusal && took > 10*time.Second { // a third of a lease
		t.Errorf("the workflow ended %v after Redis accepted the worker again; want at most 10 s",
			took)
	}
	for _, group := range []string{"before", "before, locked", "during", "during, locked"} {
		if n := entered.of(group); n != perGroup {
			t.Errorf("group %q: the code ran %d times; want %d", group, n, perGroup)
		}
	}
	if n := entered.of("retry"); n > 0 {
		t.Errorf("the code ran in %d retries; want 0", n)
	}
	eventually(ctx, t, "the worker is ready again", func() bool { return s.ready(t) })
	if long >= 10*time.Second { // every connection has noticed the outage by then
		away.checkReports(t, s, log)
	}
}

// checkReports checks what operators see: one outage for each connection, and one log line at
// level ERROR if they have to act.
func (away outage) checkReports(t *testing.T, s *setup, log *logBuffer) {
	t.Helper()
	if !s.hasMetric(t, "redis_activities_holding 0") {
		t.Error("activities still wait for Redis")
	}
	_, metrics := s.get(t, "/metrics")
	errorLines := log.lines("level=ERROR")
	for _, name := range []string{"configs", "locks"} {
		counted := regexp.MustCompile(`redis_outages_total{client="`+name+`",.*} [1-9]`).FindAllString(metrics, -1)
		if len(counted) != 1 || !strings.HasSuffix(counted[0], " 1") {
			t.Errorf("got the outages %[2]q of the client %[1]s; want one", name, counted)
		}
		if lines := log.lines("level=ERROR.*op=health.*client=" + name); away.refusal != (len(lines) == 1) {
			t.Errorf("got the error lines %[2]q of the client %[1]s; want one only if Redis refuses the worker",
				name, lines)
		}
	}
	publisher := len(log.lines("level=ERROR.*op=publish")) // one more line may say that it buffers the events
	if away.refusal && (publisher > 1 || len(errorLines) != 2+publisher) {
		t.Errorf("got other error lines: %q", errorLines)
	}
	if lines := log.lines(userSecret); len(lines) > 0 {
		t.Errorf("the password is in the log: %q", lines)
	}
}

// logBuffer is a log that a test reads.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *logBuffer) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

// lines returns the lines that match a pattern.
func (j *logBuffer) lines(pattern string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return regexp.MustCompile(".*"+pattern+".*").FindAllString(j.text.String(), -1)
}
