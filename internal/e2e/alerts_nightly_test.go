//go:build integration && nightly

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/procs"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// A real Prometheus scrapes one worker, and evaluates the rules of deploy/. An alert is pending or firing while its
// expression is true.
//
// It is not parallel: beside other tests, the events of a healthy worker would be late.
func TestAlertsFollowARealWorker(t *testing.T) {
	ctx := t.Context()
	server := redistest.Start(t, redistest.WithConfig("maxmemory", "1gb"))
	network := faultproxy.Start(t, server.Addr())
	s := newSetup(t, "redis://"+network.Addr())
	s.serve(t, sdkworker.Options{}, succeed)
	p := startPrometheus(t, time.Second, map[string][]*setup{"workers": {s}})
	work := calls{N: 10, Options: attempts(1), Config: s.saveAnyConfig(ctx, t), Lock: "customer"}

	for range 5 {
		must(t, s.run(ctx, t, callActivities, work))
	}
	p.until(t, `redis_activity_lock_wait_seconds_count offset 3s == 50`) // the rules have seen all of it
	p.until(t, `rate(redis_publish_latency_seconds_count[5m]) > 0`)
	if got := p.query(t, `ALERTS{alertname=~"TemporalRedis(Away|LockContention|StatusLatency|MemoryNearlyFull|EventLogsLost)"}`); len(got) > 0 {
		t.Fatalf("a healthy worker has the alerts %v", got)
	}

	t.Log("late events")
	network.Delay(300 * time.Millisecond)
	must(t, s.run(ctx, t, callActivities, calls{N: 10, Options: attempts(1)}))
	p.until(t, `ALERTS{alertname="TemporalRedisStatusLatency"}`)
	network.Delay(0)

	t.Log("a long line")
	slow := &setup{client: s.client, plugin: s.plugin, queue: newID()}
	slow.serve(t, sdkworker.Options{}, sleepingFor(1500*time.Millisecond))
	work.N = 32
	must(t, slow.run(testContext(t), t, callActivities, work))
	p.until(t, `ALERTS{alertname="TemporalRedisLockContention"}`)

	t.Log("a nearly full Redis")
	publisher, err := s.plugin.Publisher(ctx)
	must(t, err)
	_, err = publisher.Append(ctx, notifier.Event{WorkflowID: newID(), Status: notifier.StatusRunning})
	must(t, err)
	fillNearly(t, server)
	p.until(t, `ALERTS{alertname="TemporalRedisEventLogsLost", state="running"}`)
	p.until(t, `ALERTS{alertname="TemporalRedisMemoryNearlyFull"}`)

	t.Log("an outage")
	server.Kill()
	p.until(t, `ALERTS{alertname="TemporalRedisAway"}`)
	server.MustRestart(t)
	p.until(t, `absent(ALERTS{alertname="TemporalRedisAway"})`)
}

// The workers of the job "split" have different databases. Those of "sentinel" list their sentinels in different orders,
// and one starts after a failover. The test takes the three minutes of the rule.
func TestAlertFindsWorkersThatDoNotShareLocks(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	server, deployment := redistest.Start(t), redistest.StartSentinel(t)
	var seeds []string
	for _, sentinel := range deployment.Sentinels() {
		seeds = append(seeds, sentinel.Addr())
	}
	inOrder := strings.Join(seeds, ",")
	slices.Reverse(seeds)
	reversedURL := strings.Replace(deployment.URL(), inOrder, strings.Join(seeds, ","), 1)
	if reversedURL == deployment.URL() {
		t.Fatalf("%s does not have the sentinels %s", reversedURL, inOrder)
	}
	usual, odd := newSetup(t, "redis://"+server.Addr()+"/0"), newSetup(t, "redis://"+server.Addr()+"/1")
	early, late := newSetup(t, deployment.URL()), newSetup(t, reversedURL)
	for _, s := range []*setup{usual, odd, early} {
		s.serve(t, sdkworker.Options{}, succeed)
	}
	// The interval is also the timeout of a scrape, and a failed scrape starts the three minutes again.
	p := startPrometheus(t, 15*time.Second, map[string][]*setup{"split": {usual, odd}, "sentinel": {early, late}})
	const alerts = `ALERTS{alertname="TemporalRedisLocksNotShared"`
	p.until(t, alerts+`, job="split"}`)

	work := calls{N: 3, Options: attempts(1), Lock: "customer"}
	must(t, early.run(ctx, t, callActivities, work))
	_, _, err := deployment.KillPrimary(ctx)
	must(t, err)
	late.serve(t, sdkworker.Options{}, succeed)
	for _, s := range []*setup{early, late} {
		must(t, s.run(testContext(t), t, callActivities, work))
	}
	p.until(t, `count(redis_locks_info{job="sentinel"} offset 20s) == 2`) // the rule has seen both
	wantSilence := func() {
		t.Helper()
		if got := p.query(t, `last_over_time(`+alerts+`, job="sentinel"}[1h])`); len(got) > 0 {
			t.Fatalf("workers with the same sentinels had the alerts %v", got)
		}
	}
	wantSilence()

	firing, cancel := context.WithTimeout(ctx, 3*time.Minute+testTimeout)
	defer cancel()
	testinfra.EventuallyContext(firing, t, "the alert", func() bool { return len(p.query(t, alerts+`, job="split", alertstate="firing"}`)) > 0 })
	wantSilence()
	t.Log(p.query(t, `redis_locks_info or `+alerts+`}`))
}

// Temporal denies the listing to the workers of one job. The test does not wait out the five minutes of the rule.
func TestAlertsFindDeniedSweepsAndMissingConfigs(t *testing.T) {
	t.Parallel()
	var isAllowed atomic.Bool
	everyFiveSeconds := func(o *worker.Options) { o.ExternalPayloads.TTL = 20 * time.Second }
	denied, control := newSetup(t, redistest.Start(t).URL(), everyFiveSeconds), newSetup(t, redistest.Start(t).URL(), everyFiveSeconds)
	denied.beforeRequests(t, denyLists(&isAllowed))
	denied.serve(t, sdkworker.Options{}, succeed)
	control.serve(t, sdkworker.Options{}, succeed)
	p := startPrometheus(t, time.Second, map[string][]*setup{"denied": {denied}, "control": {control}})
	const overdue, missing = `ALERTS{alertname="TemporalRedisSweepOverdue"`, `ALERTS{alertname="TemporalRedisConfigsMissing"`
	p.until(t, overdue+`, job="denied"} and on () (redis_sweep_age_seconds{job="denied"} > 20) unless on () `+overdue+`, job="control"}`)
	isAllowed.Store(true)
	p.until(t, `absent(`+overdue+`})`)

	work := calls{N: 1, Options: attempts(1), Config: control.saveAnyConfig(t.Context(), t)}
	must(t, control.run(testContext(t), t, callActivities, work))
	if err := denied.run(testContext(t), t, callActivities, work); err == nil { // it has another Redis
		t.Fatal("the activity has found its config")
	}
	p.until(t, missing+`, job="denied", reason="not_found", alertstate="firing"} unless on () `+missing+`, job="control"}`)
}

// fillNearly makes a Redis 96 % full, with a key that is not the plugin's.
func fillNearly(t *testing.T, server *redistest.Server) {
	t.Helper()
	control := server.ControlClient(t)
	must(t, control.SetRange(t.Context(), "of-another-program", 64<<20, "x").Err())
	used, err := strconv.Atoi(control.InfoMap(t.Context(), "memory").Item("Memory", "used_memory"))
	must(t, err)
	must(t, control.ConfigSet(t.Context(), "maxmemory", strconv.Itoa(used*100/96)).Err())
}

// prometheusServer is the address of a running Prometheus.
type prometheusServer string

const prometheusConfig = `
global: { scrape_interval: %[3]s, scrape_timeout: %[3]s, evaluation_interval: %[3]s }
rule_files: [%[1]q]
scrape_configs: [{ job_name: all, static_configs: [%[2]s] }]
`

// startPrometheus scrapes the workers of each job. It returns after the first scrapes, so that Prometheus sees each later increase.
func startPrometheus(t *testing.T, interval time.Duration, jobs map[string][]*setup) (p prometheusServer) {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Fatalf("%v; run `make deps-alerts`", err)
	}
	var targets []string
	for job, workers := range jobs {
		for _, s := range workers {
			target := httptest.NewServer(s.plugin.Handler())
			t.Cleanup(target.Close)
			targets = append(targets, fmt.Sprintf("{ targets: [%q], labels: { job: %q } }", target.Listener.Addr(), job))
		}
	}
	rules, err := filepath.Abs("../../deploy/prometheus/rules.yml")
	must(t, err)
	dir := t.TempDir()
	config := fmt.Appendf(nil, prometheusConfig, rules, strings.Join(targets, ", "), interval)
	must(t, os.WriteFile(filepath.Join(dir, "config.yml"), config, 0o600))

	_, err = loopback.Listen(func(port int) error {
		p = prometheusServer(loopback.Address(port))
		args := []string{"--config.file=config.yml", "--storage.tsdb.path=data", "--web.listen-address=" + string(p)}
		ready := func(ctx context.Context) error {
			_, err := p.evaluate(ctx, "up")
			return err
		}
		process, err := procs.StartServer(testContext(t), procs.Command{Path: program, Args: args, Dir: dir}, filepath.Join(dir, "log"), ready)
		if err == nil {
			t.Cleanup(process.Kill)
		}
		return err
	})
	must(t, err)
	p.until(t, fmt.Sprintf("sum(up) == %d", len(targets)))
	return p
}

// until waits until an expression has a result.
func (p prometheusServer) until(t *testing.T, expression string) {
	t.Helper()
	testinfra.EventuallyContext(testContext(t), t, expression, func() bool { return len(p.query(t, expression)) > 0 })
}

func (p prometheusServer) query(t *testing.T, expression string) []any {
	t.Helper()
	series, err := p.evaluate(t.Context(), expression)
	must(t, err)
	return series
}

func (p prometheusServer) evaluate(ctx context.Context, expression string) (series []any, _ error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+string(p)+"/api/v1/query?query="+url.QueryEscape(expression), http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("query %s: %s", expression, response.Status)
	}
	var body struct{ Data struct{ Result []any } }
	err = json.NewDecoder(response.Body).Decode(&body)
	return body.Data.Result, err
}
