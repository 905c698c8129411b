//go:build integration && nightly

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

const (
	alertAway   = "TemporalRedisAway"
	alertDenies = "TemporalRedisDenies"
	// alertWithin is how long the faults last. The slowest alert needs up to a minute until its expression is true, and
	// then four minutes.
	alertWithin = 6 * time.Minute
)

// alertCase is a fault of Redis that stops work, or a control in which work continues.
type alertCase struct {
	redis func(*testing.T, *alertSite)
	fault func(*testing.T, *alertSite)
	work  alertWork
	want  string // the critical alert; empty for a control
}

// alertWork says where the activities need Redis.
type alertWork struct {
	lock, config bool // before their code
	store        bool // in a call from their code
	queueLimit   bool // before the worker polls
	backlog      bool // they take so long that some wait throughout the test
}

func alertCases() map[string]alertCase {
	const probed, other = "0", "b" // the hash tag of the health checks' key, and a hash tag on another master
	var (
		partialCoverage = redistest.WithConfig("cluster-require-full-coverage", "no")

		lock, config = alertWork{lock: true}, alertWork{config: true}
		store, queue = alertWork{store: true}, alertWork{queueLimit: true}
		everything   = alertWork{lock: true, config: true, store: true, queueLimit: true}
	)
	nothing := func(*testing.T, *alertSite) {}
	kill := func(_ *testing.T, s *alertSite) { s.server.Kill() }
	hang := func(t *testing.T, s *alertSite) { must(t, s.server.Pause()) }
	rejectWrites := func(t *testing.T, s *alertSite) {
		must(t, s.server.ControlClient(t).ConfigSet(t.Context(), "min-replicas-to-write", "2").Err())
	}
	acl := func(rules ...string) func(*testing.T, *alertSite) {
		return func(t *testing.T, s *alertSite) {
			must(t, s.server.ControlClient(t).ACLSetUser(t.Context(), "default", rules...).Err())
		}
	}
	restart := func(t *testing.T, s *alertSite) {
		s.server.Kill()
		<-time.After(10 * time.Second)
		s.server.MustRestart(t)
	}
	failover := func(t *testing.T, s *alertSite) {
		must(t, s.replica.ControlClient(t).ClusterFailover(t.Context()).Err())
	}

	return map[string]alertCase{
		"dead server":                 {redis: siteOnServer, fault: kill, work: lock, want: alertAway},
		"dead master":                 {redis: siteOnCluster(other, partialCoverage), fault: kill, work: store, want: alertAway},
		"dead master of the probes":   {redis: siteOnCluster(probed), fault: kill, work: lock, want: alertAway},
		"hanging master":              {redis: siteOnCluster(other, partialCoverage), fault: hang, work: queue, want: alertAway},
		"master that rejects writes":  {redis: siteOnCluster(other), fault: rejectWrites, work: lock, want: alertAway},
		"denied command of a lock":    {redis: siteOnServer, fault: acl("-evalsha"), work: lock, want: alertDenies},
		"denied command of a config":  {redis: siteOnServer, fault: acl("-get", "-getrange"), work: config, want: alertDenies},
		"denied command of a limit":   {redis: siteOnServer, fault: acl("-time"), work: queue, want: alertDenies},
		"denied keys in a store call": {redis: siteOnServer, fault: acl("resetkeys", "~temporal-redis:*@*:*"), work: store, want: alertDenies},

		"restart":                  {redis: siteOnServer, fault: restart, work: everything},
		"failover":                 {redis: siteOnCluster(probed), fault: failover, work: everything},
		"denied optional commands": {redis: siteOnServer, fault: acl("-info", "-bzpopmin", "-zcount"), work: everything},
		"backlog":                  {redis: siteOnServer, fault: nothing, work: alertWork{queueLimit: true, backlog: true}},
	}
}

// Each case has its own Redis, worker and Prometheus job. A real Prometheus evaluates the rules and the dashboard of deploy/.
// The cases run concurrently, and mostly wait.
func TestFaultsThatStopWorkRaiseACriticalAlert(t *testing.T) {
	t.Parallel()
	var sites []*alertSite
	jobs := map[string][]*setup{}
	for name, c := range alertCases() {
		s := startAlertSite(t, name, c)
		sites, jobs[name] = append(sites, s), []*setup{s.setup}
	}
	p := startPrometheus(t, 15*time.Second, jobs)
	// With hardly any healthy scrapes, a worker would soon have been degraded in 90 % of them, and its alert would be early.
	p.until(t, `min(count_over_time(redis_health_state[5m])) >= 2`)

	var all sync.WaitGroup
	for _, s := range sites {
		all.Go(func() { t.Run(s.job, func(t *testing.T) { s.testFault(t, p) }) })
	}
	all.Wait()
}

// alertSite is the Redis and the worker of one case.
type alertSite struct {
	alertCase
	*setup
	job             string
	url             string
	name            string            // names the task queue and the lock, whose keys are on server
	server, replica *redistest.Server // the server that gets the fault, and in a Cluster its replica
	calls           calls
	log             telemetrytest.Log
}

func siteOnServer(t *testing.T, s *alertSite) {
	s.server = redistest.Start(t, redistest.WithPersistence())
	s.url = s.server.URL()
}

// siteOnCluster gives the fault and the work to the master of a hash tag. Its replica takes over only on command.
func siteOnCluster(tag string, options ...redistest.Option) func(*testing.T, *alertSite) {
	return func(t *testing.T, s *alertSite) {
		cluster := redistest.StartCluster(t, append(options, redistest.WithConfig("cluster-node-timeout", "5000"))...)
		ownerOf := func(key string) (master, replica *redistest.Server) {
			slot, err := cluster.Slot(t.Context(), key)
			must(t, err)
			master, replica, err = cluster.Owner(t.Context(), slot)
			must(t, err)
			return master, replica
		}
		s.url = cluster.URL()
		testinfra.Eventually(t, "the Cluster lists the replica", func() bool {
			s.server, s.replica = ownerOf(tag)
			return s.replica != nil
		})
		must(t, s.replica.ControlClient(t).ConfigSet(t.Context(), "cluster-replica-no-failover", "yes").Err())
		for master, _ := ownerOf(s.name); master != s.server; master, _ = ownerOf(s.name) {
			s.name = newID()
		}
	}
}

// startAlertSite returns when the worker has completed a workflow.
func startAlertSite(t *testing.T, job string, c alertCase) *alertSite {
	t.Helper()
	s := &alertSite{alertCase: c, job: job, name: newID()}
	c.redis(t, s)
	options := []option{withoutNearCache, func(o *worker.Options) {
		o.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(&s.log, testinfra.FailureLog(t)), nil)).With("job", job)
	}}
	if c.work.queueLimit {
		options = append(options, limitingQueue(s.name, 1))
	}
	s.setup = newSetup(t, s.url, options...)
	s.queue = s.name
	s.serve(t, sdkworker.Options{}, s.act)

	s.calls.Options = workflow.ActivityOptions{StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumInterval: 20 * time.Second}}
	if c.work.lock {
		s.calls.Lock = s.name
	}
	if c.work.config {
		s.calls.Config = s.saveAnyConfig(t.Context(), t)
	}
	must(t, s.run(testContext(t), t, callActivities, s.calls))
	return s
}

// backlogStep is how long an activity of a backlog takes.
const backlogStep = 10 * time.Second

func (s *alertSite) act(ctx context.Context) error {
	if s.work.backlog {
		<-time.After(backlogStep)
	}
	if !s.work.store {
		return nil
	}
	var entries []redisstate.Entry
	for i := range 10 { // enough to have a key on each master
		entries = append(entries, redisstate.Entry{ID: fmt.Sprint("result", i), Value: i})
	}
	return onlyError(activities.SaveConfigs(ctx, entries...))
}

func (s *alertSite) testFault(t *testing.T, p prometheusServer) {
	ctx, cancel := context.WithTimeout(t.Context(), alertWithin+2*time.Minute)
	defer cancel()
	s.calls.N = 3
	if s.work.backlog {
		s.calls.N = int(alertWithin / backlogStep)
	}
	began := time.Now()
	s.fault(t, s)
	if s.want == "" {
		for pace := time.Tick(30 * time.Second); time.Since(began) < alertWithin; <-pace {
			must(t, s.run(ctx, t, callActivities, s.calls))
		}
		s.wantAlertAndPanel(t, p, began)
		return
	}

	run := s.start(ctx, t, callActivities, s.calls)
	<-time.After(alertWithin)
	now, err := s.describe(ctx, run.GetID(), run.GetRunID())
	must(t, err)
	if status := now.GetWorkflowExecutionInfo().GetStatus(); status != enums.WORKFLOW_EXECUTION_STATUS_RUNNING {
		t.Errorf("the workflow is %v; want the fault to stop it", status)
	}
	s.wantAlertAndPanel(t, p, began)
	s.wantCauseInLog(t)

	s.server.MustRestart(t) // ends each kind of fault
	p.until(t, fmt.Sprintf(`absent(ALERTS{job=%q, alertname=%q})`, s.job, alertAway))
}

func (s *alertSite) wantAlertAndPanel(t *testing.T, p prometheusServer, began time.Time) {
	t.Helper()
	critical := fmt.Sprintf(`ALERTS{job=%q, severity="critical", alertstate="firing"`, s.job)
	fired := p.query(t, fmt.Sprintf(`round(min by (alertname) (min_over_time(timestamp(%s})[10m:5s])) - %d)`, critical, began.Unix()))
	panel := s.panel(t, p)
	t.Logf("critical alerts, with their seconds since the fault: %v; panel: %q", fired, panel)
	switch {
	case s.want == "" && len(fired) > 0:
		t.Error("a critical alert has fired; want none")
	case s.want != "" && len(p.query(t, fmt.Sprintf(`%s, alertname=%q}`, critical, s.want))) == 0:
		t.Errorf("%s is not firing", s.want)
	}
	wantOnPanel := "up"
	if s.want == alertAway {
		wantOnPanel = "down"
	}
	if len(panel) == 0 || slices.ContainsFunc(panel, func(text string) bool { return !strings.Contains(text, wantOnPanel) }) {
		t.Errorf("the panel shows %q; want only %q", panel, wantOnPanel)
	}
}

// wantCauseInLog checks that the log has the record to which the alert's runbook refers.
func (s *alertSite) wantCauseInLog(t *testing.T) {
	t.Helper()
	var pattern string
	switch {
	case s.want == alertDenies:
		pattern = "(Redis denies a command or key|cannot acquire a permit).*redis denied access"
	case s.replica != nil:
		pattern = "level=ERROR.*unavailable for 30 s.* masters=[^ ]*" + s.server.Addr()
	default:
		pattern = "level=ERROR.*unavailable for 30 s.* redis=" + s.server.Addr()
	}
	lines := logLines(&s.log, pattern)
	t.Log(strings.Join(lines, "\n"))
	if len(lines) == 0 {
		t.Errorf("the log lacks %q", pattern)
	}
}

// panel returns the texts that the dashboard's first panel, "Redis", would show if Prometheus scraped only this site.
func (s *alertSite) panel(t *testing.T, p prometheusServer) (texts []string) {
	t.Helper()
	var dashboard struct {
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	file, err := os.ReadFile("../../deploy/grafana/dashboard.json")
	must(t, err)
	must(t, json.Unmarshal(file, &dashboard))
	for _, target := range dashboard.Panels[0].Targets {
		if strings.Contains(target.Expr, "ALERTS") {
			t.Errorf("the query of %q works only if the alert rules are loaded", target.LegendFormat)
		}
		if len(p.query(t, strings.ReplaceAll(target.Expr, "{", fmt.Sprintf("{job=%q, ", s.job)))) > 0 {
			texts = append(texts, target.LegendFormat)
		}
	}
	return texts
}
